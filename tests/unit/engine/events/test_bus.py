"""The event bus never blocks on a subscriber."""

from __future__ import annotations

from engine.events.bus import EventBus
from skep.api.access.unrestricted import UNRESTRICTED
from tests.fakes.clock import FakeClock


def actions(bus: EventBus) -> list[str]:
    """Return the actions kept in the history."""
    return [message.Action for message in bus.history(None, None, UNRESTRICTED)]


async def test_subscriber_receives_only_later_events() -> None:
    bus = EventBus(FakeClock())
    bus.publish("container", "create", "a", {})
    subscription = bus.subscribe(UNRESTRICTED)

    bus.publish("container", "start", "a", {"name": "web"})
    bus.publish("container", "die", "a", {})

    assert [message.Action for message in await subscription.next()] == ["start", "die"]


def test_timestamps_increase_even_if_the_clock_does_not() -> None:
    """A client resumes with `since`, so two events with one timestamp would be repeated."""
    clock = FakeClock()
    bus = EventBus(clock)

    bus.publish("container", "create", "a", {})
    bus.publish("container", "start", "a", {})
    clock.advance(-5)
    bus.publish("container", "die", "a", {})

    times = [message.timeNano for message in bus.history(None, None, UNRESTRICTED)]
    assert sorted(set(times)) == times


def test_history_keeps_the_newest() -> None:
    bus = EventBus(FakeClock(), history=3)

    for turn in range(5):
        bus.publish("container", f"act{turn}", "a", {})

    assert actions(bus) == ["act2", "act3", "act4"]


async def test_slow_subscriber_is_dropped_without_affecting_others() -> None:
    """Otherwise a client that never reads would exhaust the daemon's memory."""
    bus = EventBus(FakeClock(), backlog=10)
    stuck, reader = bus.subscribe(UNRESTRICTED), bus.subscribe(UNRESTRICTED)

    for turn in range(11):
        bus.publish("container", f"act{turn}", "a", {})
        await reader.next()

    assert stuck.dropped
    assert not reader.dropped
    assert bus.listener_count == 1
    assert len(await stuck.next()) == 10
    assert await stuck.next() == []


def test_event_copies_its_attributes() -> None:
    bus = EventBus(FakeClock())
    attributes = {"name": "web"}

    bus.publish("container", "start", "a", attributes)
    attributes["name"] = "changed"

    assert bus.history(None, None, UNRESTRICTED)[0].Actor.Attributes["name"] == "web"


def test_closed_subscription_is_removed() -> None:
    bus = EventBus(FakeClock())
    subscription = bus.subscribe(UNRESTRICTED)

    subscription.close()
    subscription.close()

    assert bus.listener_count == 0
