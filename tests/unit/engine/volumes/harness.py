"""An environment of fakes for volume tests."""

from __future__ import annotations

from engine.events.bus import EventBus
from engine.volumes.env import VolumesEnv
from engine.volumes.store import VolumeStore
from skep.api.access.unrestricted import UNRESTRICTED
from tests.fakes.clock import FakeClock
from tests.fakes.pinned_paths import FakePinnedPaths
from tests.fakes.records import FakeRecords
from tests.fakes.volume_disk import FakeVolumeDisk

TMPFS = {"type": "tmpfs", "device": "tmpfs"}


class VolumesHarness:
    """A `VolumesEnv` of fakes, with access to its parts."""

    def __init__(self) -> None:
        self.records = FakeRecords()
        self.disk = FakeVolumeDisk()
        self.clock = FakeClock()
        self.events = EventBus(self.clock)
        self.env = VolumesEnv(
            VolumeStore(self.records), self.disk, self.events, self.clock, FakePinnedPaths()
        )

    def published(self) -> list[tuple[str, str]]:
        """Return the events so far as (action, actor)."""
        return [
            (event.Action, event.Actor.ID)
            for event in self.events.history(None, None, UNRESTRICTED)
        ]

    def restarted(self) -> VolumesHarness:
        """Return a harness on the same records and disk, as after a daemon crash."""
        fresh = VolumesHarness()
        fresh.records, fresh.disk = self.records, self.disk
        fresh.env = VolumesEnv(
            VolumeStore(self.records), self.disk, fresh.events, fresh.clock, FakePinnedPaths()
        )
        return fresh
