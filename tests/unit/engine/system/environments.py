"""An environment of fakes for system operations."""

from __future__ import annotations

from engine.events.bus import EventBus
from engine.settings import LiveSettings, Settings
from engine.system.env import ObjectCounts, SystemEnv
from tests.fakes.clock import FakeClock
from tests.fakes.host import FakeHost


def environment(settings: Settings | None = None, host: FakeHost | None = None) -> SystemEnv:
    """Return a system with three containers and two images."""
    clock = FakeClock()
    return SystemEnv(
        settings=LiveSettings(settings or Settings()),
        events=EventBus(clock),
        clock=clock,
        host=host or FakeHost(),
        version="0.1.0",
        counts=lambda: ObjectCounts(running=1, paused=0, stopped=2, images=2),
    )
