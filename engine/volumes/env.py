"""The dependencies of volume operations."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from engine.events.bus import EventBus
from engine.ports.pinned_paths import PinnedPaths
from engine.ports.volume_disk import VolumeDisk
from engine.volumes.store import VolumeStore
from process.clock import Clock


@dataclass(frozen=True, slots=True)
class VolumesEnv:
    """The store and the adapters that volume operations use."""

    store: VolumeStore
    disk: VolumeDisk
    events: EventBus
    clock: Clock
    pins: PinnedPaths


def mountpoint(env: VolumesEnv, name: str) -> Path:
    """Return the path of a volume's content on the host."""
    return env.disk.mountpoint(name)
