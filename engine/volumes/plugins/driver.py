"""The volume driver for plugin volumes.

A volume's record is tentative while the plugin may or may not have it; see `discovery.py`.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

import structlog
from msgspec import UNSET
from msgspec.structs import replace

from engine.core.volume import NoSuchVolumeDriver
from engine.ports.plugins import PluginNotFound, PluginRefused
from engine.volumes.env import VolumesEnv
from engine.volumes.plugins import mounts
from engine.volumes.plugins.client import VolumePlugin, connect
from engine.volumes.plugins.core.protocol import check_name
from engine.volumes.plugins.discovery import (
    VolumeLost,
    connect_to_plugin,
    forget,
    sync_plugin_ref,
    update,
)
from engine.volumes.plugins.file_system import access_files, probe_directory
from engine.volumes.record import VolumeRecord
from skep.api.errors import Conflict, Internal, NoSuchVolume, SkepError
from skep.api.types.volumes import Volume

log = structlog.get_logger(__name__)

_LISTING_TIMEOUT_S = 120.0  # an object store may list the whole bucket before responding


@dataclass(frozen=True, slots=True)
class PluginVolumeDriver:
    """Implements `VolumeDriver` by delegating to each volume's plugin."""

    env: VolumesEnv

    async def create(self, record: VolumeRecord) -> VolumeRecord:
        """Create a volume, or adopt the plugin's existing volume of the same name."""
        env, name = self.env, record.name
        check_name(name)
        previous = env.store.find_any(name)
        if previous is not None and previous.removing:
            raise Conflict(f"create {name}: the volume is being removed")
        try:
            plugin = await connect(env, record.driver)
        except PluginNotFound as error:
            raise NoSuchVolumeDriver(name, record.driver) from error
        exists = await plugin.find(name, is_expected=previous is not None) is not None
        record = replace(record, driver=plugin.name, scope=await plugin.get_scope())
        if previous is not None and not previous.is_tentative:
            return env.store.get(name) if exists else await self._recreate(plugin, record)
        # Write the record first, so that the labels and the owner survive a crash.
        await env.store.put(replace(record, is_tentative=True))
        if not exists:
            try:
                await plugin.create(name, record.options)
            except PluginRefused:
                if await plugin.find(name) is None:  # otherwise another node won the race
                    await (env.store.put(previous) if previous else forget(env, record))
                    raise
        return await update(env, name, is_tentative=False)

    async def _recreate(self, plugin: VolumePlugin, record: VolumeRecord) -> VolumeRecord:
        await plugin.create(record.name, record.options)
        return await update(
            self.env,
            record.name,
            created=record.created,
            labels=record.labels,
            options=record.options,
            owner=record.owner,
        )

    async def inspect(self, record: VolumeRecord, volume: Volume) -> Volume:
        """Add the plugin's mount point and status."""
        plugin = await connect_to_plugin(self.env, record)
        found = await plugin.find(record.name, is_expected=True)
        if found is None:
            raise NoSuchVolume(record.name) if record.is_tentative else VolumeLost(record)
        path = await plugin.get_path(record.name, found)
        return replace(volume, Mountpoint=path, Status=found.Status or UNSET)

    async def remove(self, record: VolumeRecord, *, force: bool) -> None:
        """Remove a volume. `force` drops only the record if the plugin is down."""
        try:
            await self._remove_from_plugin(record)
        except SkepError as error:
            if isinstance(error, PluginRefused) or not force:
                await update(self.env, record.name, is_tentative=record.is_tentative)
                raise
            log.warning("volume.forgotten", volume=record.name, reason=error.message)
        await forget(self.env, record)

    async def _remove_from_plugin(self, record: VolumeRecord) -> None:
        plugin = await connect_to_plugin(self.env, record)
        await mounts.unmount_stale(self.env, plugin, record)
        # Mark the record as tentative rather than `removing`, so that the removal is not retried
        # after a crash: another node may have reused the name by then.
        await update(self.env, record.name, is_tentative=True)
        try:
            await plugin.remove(record.name)
        except PluginRefused:
            if await plugin.find(record.name, is_expected=True) is not None:
                raise

    async def mount(self, record: VolumeRecord, container_id: str) -> Path:
        """Mount a volume for a container."""
        return await mounts.mount(self.env, record, container_id)

    async def unmount(self, record: VolumeRecord, container_id: str) -> None:
        """Unmount a volume now, or as soon as its plugin is reachable."""
        await mounts.unmount(self.env, record, container_id)

    async def copy_up(
        self, record: VolumeRecord, root: Path, destination: str, subpath: str
    ) -> None:
        """Populate a mounted volume if it is empty."""
        path = Path(record.mounts[self.env.store.active_mounts(record.name)[-1]])
        await access_files(record.driver, lambda: probe_directory(path), _LISTING_TIMEOUT_S)
        try:
            await self.env.disk.copy_into(path, subpath, root, destination)
        except Internal as error:
            raise Internal(
                f"the volume {record.name} of the plugin {record.driver}: {error.message}; "
                "the option nocopy mounts it without the image's files"
            ) from error


async def remove_in_background(env: VolumesEnv, name: str) -> None:
    """Hide an unused anonymous volume now, and remove it as soon as its plugin is reachable."""
    await update(env, name, removing=True)
    mounts.start_repair(env, name)


def restore(env: VolumesEnv, record: VolumeRecord, running_ids: Collection[str]) -> None:
    """Adopt the mounts of running containers, and clean up stale mounts in the background."""
    sync_plugin_ref(env, record)
    for container_id in record.mounts:
        if container_id in running_ids:
            env.store.add_mount(record.name, container_id)
    if record.removing or mounts.list_stale_mounts(env, record):
        mounts.start_repair(env, record.name)
