"""Call the methods of a volume plugin."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, TypeVar

from msgspec import Struct

from engine.core.volume import PLUGIN_CAPABILITY
from engine.ports.plugins import Plugin, PluginRefused, PluginUnavailable
from engine.volumes.env import VolumesEnv
from engine.volumes.plugins.core.protocol import (
    EmptyVolumeMessage,
    PluginVolume,
    PluginVolumeList,
    PluginVolumeResponse,
    VolumeCapabilitiesResponse,
    VolumeMountRequest,
    VolumeNameRequest,
    VolumeOptionsRequest,
    is_valid_name,
)
from engine.volumes.plugins.file_system import access_files
from skep.api.errors import Internal
from skep.api.http.bodies import build_json_decoder

T = TypeVar("T")

_READ_TIMEOUT_S: Final = 30.0
_WRITE_TIMEOUT_S: Final = 120.0  # attaching a cloud disk can take this long

_decode_empty = build_json_decoder(EmptyVolumeMessage)
_decode_path: Callable[[bytes], PluginVolume] = build_json_decoder(PluginVolume)
_decode_volume: Callable[[bytes], PluginVolumeResponse] = build_json_decoder(PluginVolumeResponse)
_decode_list: Callable[[bytes], PluginVolumeList] = build_json_decoder(PluginVolumeList)
_decode_capabilities = build_json_decoder(VolumeCapabilitiesResponse)


@dataclass(frozen=True, slots=True)
class VolumePlugin:
    """A client for one volume plugin. A failed call raises a SkepError that names the plugin."""

    plugin: Plugin
    read_timeout_s: float = _READ_TIMEOUT_S

    @property
    def name(self) -> str:
        """The plugin's full name."""
        return self.plugin.name

    async def get_scope(self) -> str:
        """Return `global` or `local`; `local` if the plugin does not implement Capabilities."""
        try:
            response = await self._read("Capabilities", EmptyVolumeMessage(), _decode_capabilities)
        except PluginRefused:
            return "local"
        return "global" if response.Capabilities.Scope.lower() == "global" else "local"

    async def list(self) -> dict[str, PluginVolume]:
        """Return the plugin's volumes by name."""
        response = await self._read("List", EmptyVolumeMessage(), _decode_list)
        volumes = response.Volumes or ()
        return {volume.Name: volume for volume in volumes if is_valid_name(volume.Name)}

    async def find(self, name: str, *, is_expected: bool = False) -> PluginVolume | None:
        """Return a volume; None if the plugin does not have it.

        The protocol returns the same error for a missing volume and for a storage failure. If the
        volume is expected to exist (`is_expected`), List is called to confirm that it is missing.
        """
        try:
            return (await self._read("Get", VolumeNameRequest(name), _decode_volume)).Volume
        except PluginRefused:
            if is_expected and name in await self.list():
                raise
            return None

    async def get_path(self, name: str, volume: PluginVolume) -> str:
        """Return a volume's host path or "". Call Path if `volume` has no mount point."""
        if not volume.Mountpoint:
            with suppress(PluginRefused):
                volume = await self._read("Path", VolumeNameRequest(name), _decode_path)
        return (await self.locate([volume]))[0]

    async def locate(self, volumes: Sequence[PluginVolume]) -> Sequence[str]:
        """Return the volumes' paths on the host, with "" for a missing or invalid path."""

        def translate(volume: PluginVolume) -> str:
            try:
                return str(self.plugin.host_path(volume.Mountpoint))
            except PluginUnavailable:
                return ""

        return await access_files(
            self.name, lambda: [*map(translate, volumes)], self.read_timeout_s
        )

    async def create(self, name: str, options: dict[str, str]) -> None:
        """Create a volume."""
        await self._write("Create", VolumeOptionsRequest(name, options), _decode_empty)

    async def remove(self, name: str) -> None:
        """Remove a volume. The plugin decides whether that deletes its data."""
        await self._write("Remove", VolumeNameRequest(name), _decode_empty)

    async def mount(self, name: str, container_id: str) -> str:
        """Mount a volume for a container, and return its path on the host."""
        response = await self._write("Mount", VolumeMountRequest(name, container_id), _decode_path)
        if path := await self.get_path(name, response):
            # Check with a timeout: a hung mount point would block the container's start forever.
            await access_files(self.name, lambda: os.path.exists(path), self.read_timeout_s)
            return path
        raise Internal(f"the plugin {self.name} returned no valid mount point for {name}")

    async def unmount(self, name: str, container_id: str) -> None:
        """Undo one `mount`."""
        await self._write("Unmount", VolumeMountRequest(name, container_id), _decode_empty)

    async def _read(self, method: str, request: Struct, decode: Callable[[bytes], T]) -> T:
        method = f"{PLUGIN_CAPABILITY}.{method}"
        return await self.plugin.call(method, request, decode, timeout_s=self.read_timeout_s)

    async def _write(self, method: str, request: Struct, decode: Callable[[bytes], T]) -> T:
        method = f"{PLUGIN_CAPABILITY}.{method}"
        return await self.plugin.call(method, request, decode, timeout_s=_WRITE_TIMEOUT_S)


async def connect(env: VolumesEnv, driver: str) -> VolumePlugin:
    """Return the client for a volume driver. Errors: PluginNotFound, PluginUnavailable."""
    assert env.plugins is not None
    return VolumePlugin(await env.plugins.get(driver, PLUGIN_CAPABILITY))
