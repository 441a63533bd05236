"""The volume driver interface, the built-in `local` driver, and driver lookup."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from msgspec.structs import replace

from engine.core.volume import PLUGIN_CAPABILITY, NoSuchVolumeDriver
from engine.volumes.env import VolumesEnv
from engine.volumes.plugins import discovery, driver
from engine.volumes.record import VolumeRecord
from engine.volumes.recovery import save_note
from skep.api.errors import Conflict
from skep.api.types.volumes import Volume


class VolumeDirectoryNotEmpty(Conflict):
    """The directory of a new volume already contains files that Skep did not create."""

    def __init__(self, name: str, path: str) -> None:
        super().__init__(
            f"create {name}: {path} contains files that do not belong to a Skep volume: move them "
            "elsewhere first, or use them in place with type=bind"
        )


class VolumeDriver(Protocol):
    """Provides the storage of volumes, and decides when their records are written.

    Except for `inspect`, the caller holds the volume's lock.
    """

    async def create(self, record: VolumeRecord) -> VolumeRecord:
        """Create a volume unless it exists, and return its stored record."""

    async def inspect(self, record: VolumeRecord, volume: Volume) -> Volume:
        """Return a volume's API object with the fields that only the driver knows."""

    async def remove(self, record: VolumeRecord, *, force: bool) -> None:
        """Remove an unused volume and its record."""

    async def mount(self, record: VolumeRecord, container_id: str) -> Path:
        """Mount a volume for a container, and return the path of its content."""

    async def unmount(self, record: VolumeRecord, container_id: str) -> None:
        """Undo `mount`. The container is still among the store's active mounts."""

    async def copy_up(
        self, record: VolumeRecord, root: Path, destination: str, subpath: str
    ) -> None:
        """Populate a mounted volume from `destination` in a rootfs, if the volume is empty."""


@dataclass(frozen=True, slots=True)
class LocalVolumeDriver:
    """Implements `VolumeDriver` with directories in the data root."""

    env: VolumesEnv

    async def create(self, record: VolumeRecord) -> VolumeRecord:
        """Create the directory and the record. Errors: VolumeDirectoryNotEmpty, Internal."""
        disk, name = self.env.disk, record.name
        if existing := self.env.store.find(name):
            return existing
        if await disk.has_files(name):
            raise VolumeDirectoryNotEmpty(name, str(disk.mountpoint(name).parent))
        # Create the directory first: after a crash, an empty directory is harmless, unlike a record
        # without a directory.
        await disk.create(name)
        try:
            await self.env.store.put(record)
        except BaseException:
            await disk.remove(name)
            raise
        await save_note(self.env, record)
        return record

    async def inspect(self, record: VolumeRecord, volume: Volume) -> Volume:
        """Return the volume unchanged: its record is complete."""
        return volume

    async def remove(self, record: VolumeRecord, *, force: bool) -> None:
        """Delete the directory and the record."""
        await self.env.store.put(replace(record, removing=True))
        await self.env.disk.unmount(record.name)
        await self.env.disk.remove(record.name)
        await self.env.store.drop(record.name)

    async def mount(self, record: VolumeRecord, container_id: str) -> Path:
        """Mount the device in the volume's options, if any."""
        await self.env.disk.mount(record.name, record.options)
        return self.env.disk.mountpoint(record.name)

    async def unmount(self, record: VolumeRecord, container_id: str) -> None:
        """Unmount the device if this is the last container using it."""
        if record.options and self.env.store.active_mounts(record.name) == [container_id]:
            await self.env.disk.unmount(record.name)

    async def copy_up(
        self, record: VolumeRecord, root: Path, destination: str, subpath: str
    ) -> None:
        """Populate the volume if it is empty."""
        # The copy can be atomic only if the volume is a plain directory that no other container
        # has mounted, because the directory is then replaced by a rename.
        is_shared = len(self.env.store.active_mounts(record.name)) > 1
        is_exclusive = not (is_shared or record.options or subpath)
        await self.env.disk.copy_up(
            record.name, subpath, root, destination, is_exclusive=is_exclusive
        )


def get_driver(env: VolumesEnv, record: VolumeRecord) -> VolumeDriver:
    """Return a volume's driver. Errors: NoSuchVolumeDriver."""
    if record.is_local:
        return LocalVolumeDriver(env)
    if env.plugins is None:
        raise NoSuchVolumeDriver(record.name, record.driver)
    return driver.PluginVolumeDriver(env)


async def find_in_any_driver(env: VolumesEnv, name: str) -> VolumeRecord | None:
    """Return a volume's record, querying the plugins if there is none. Requires its lock."""
    if env.store.find_any(name) is not None or env.plugins is None:
        return env.store.find(name)
    if plugins := await env.plugins.list(PLUGIN_CAPABILITY):
        return await discovery.discover(env, plugins, name)
    return None
