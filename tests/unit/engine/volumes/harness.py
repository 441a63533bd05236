"""The environment of fakes that volumes are tested on."""

from __future__ import annotations

from engine.events.bus import EventBus
from engine.volumes.env import VolumesEnv
from engine.volumes.store import VolumeStore
from tests.fakes.clock import FakeClock
from tests.fakes.pinned_paths import FakePinnedPaths
from tests.fakes.records import FakeRecords
from tests.fakes.volume_disk import FakeVolumeDisk

TMPFS = {"type": "tmpfs", "device": "tmpfs"}


class Bench:
    """An environment of fakes, its parts at hand."""

    def __init__(self) -> None:
        self.records = FakeRecords()
        self.disk = FakeVolumeDisk()
        self.clock = FakeClock()
        self.events = EventBus(self.clock)
        self.env = VolumesEnv(
            VolumeStore(self.records), self.disk, self.events, self.clock, FakePinnedPaths()
        )

    def told(self) -> list[tuple[str, str]]:
        """Return the events so far as (action, actor)."""
        return [(each.Action, each.Actor.ID) for each in self.events.history(None, None)]

    def restarted(self) -> Bench:
        """Return a bench on the same records and disk, as after a kill of the daemon."""
        fresh = Bench()
        fresh.records, fresh.disk = self.records, self.disk
        fresh.env = VolumesEnv(
            VolumeStore(self.records), self.disk, fresh.events, fresh.clock, FakePinnedPaths()
        )
        return fresh
