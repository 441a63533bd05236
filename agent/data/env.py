"""The dependencies of steps."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from pathlib import Path
from weakref import WeakValueDictionary

from agent.data.sandbox.process import VolumeMount
from engine.containers.env import ContainersEnv
from engine.volumes.env import VolumesEnv
from engine.volumes.staging import get_plain_volume


@dataclass(frozen=True, slots=True)
class DataEnv:
    """The engine, without any access restrictions: the leader has authorized the operation."""

    containers: ContainersEnv
    hooks_recovered: asyncio.Event = field(default_factory=asyncio.Event, kw_only=True)
    dump_locks: WeakValueDictionary[str, asyncio.Lock] = field(
        default_factory=WeakValueDictionary, kw_only=True
    )
    """By container id; each is held during the dump and the hooks of a backup or a copy."""

    @property
    def volumes(self) -> VolumesEnv:
        """The engine's volumes."""
        return self.containers.volumes

    @property
    def data_root(self) -> Path:
        """The daemon's data root."""
        return self.containers.settings.current.data_root

    def build_mount(self, name: str, *, is_writable: bool = False) -> VolumeMount:
        """Return a volume's mount for a sandbox. Errors: NoSuchVolume, UnsupportedVolume."""
        get_plain_volume(self.volumes, name)
        id_maps = self.containers.settings.current.id_maps
        return VolumeMount(self.volumes.disk.mountpoint(name), is_writable, id_maps)


@dataclass(slots=True)
class StepProgress:
    """A handler updates these fields, and the runner sends them to the leader."""

    done_bytes: int = 0
    total_bytes: int = 0

    def update(self, done_bytes: int, total_bytes: int) -> None:
        """Set both fields."""
        self.done_bytes, self.total_bytes = done_bytes, total_bytes
