"""The dependencies of volume operations."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from pathlib import Path

from engine.events.bus import EventBus
from engine.ports.plugins import Plugins
from engine.volumes.ports.container_files import PinnedPaths
from engine.volumes.ports.disk import VolumeDisk
from engine.volumes.store import VolumeStore
from skep.process.clock import Clock


@dataclass(frozen=True, slots=True)
class VolumesEnv:
    """The store and the adapters that volume operations use.

    `repairs` maps a plugin volume's name to the background task that unmounts or removes it.
    """

    store: VolumeStore
    disk: VolumeDisk
    events: EventBus
    clock: Clock
    pins: PinnedPaths
    plugins: Plugins | None = None
    repairs: dict[str, asyncio.Task[None]] = field(default_factory=dict)


def find_source(env: VolumesEnv, name: str, container_id: str) -> str:
    """Return the host path that a container mounts; "" if the plugin has not mounted the volume."""
    record = env.store.find(name)
    if record is None or record.is_local:
        return str(env.disk.mountpoint(name))
    return record.mounts.get(container_id, "")


def mountpoint(env: VolumesEnv, name: str, container_id: str = "") -> Path:
    """Return the path of a mounted volume's content on the host."""
    source = find_source(env, name, container_id)
    assert source, "the volume is mounted"
    return Path(source)
