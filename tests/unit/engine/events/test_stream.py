"""GET /events as lines."""

from __future__ import annotations

import asyncio
from typing import Any

import msgspec
import pytest

from engine.events.bus import EventBus
from engine.events.stream import EventQuery, EventStream
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from tests.fakes.clock import FakeClock


def lines(chunk: bytes) -> list[dict[str, Any]]:
    """Decode JSON lines."""
    return [msgspec.json.decode(line) for line in chunk.splitlines()]


async def read_actions(chunks: EventStream) -> list[str]:
    """Return the actions of a stream that ends, and close it."""
    actions = [message["Action"] async for chunk in chunks for message in lines(chunk)]
    await chunks.aclose()
    return actions


def bus_with_history(clock: FakeClock) -> EventBus:
    """Return a bus with an event at each of three seconds."""
    bus = EventBus(clock)
    for action in ("create", "start", "die"):
        bus.publish("container", action, "a", {"image": "busybox"})
        clock.advance(1)
    return bus


async def test_since_and_until_return_history_and_end_the_stream() -> None:
    clock = FakeClock()
    first_ns = clock.now_ns()
    bus = bus_with_history(clock)

    query = EventQuery(
        since_ns=first_ns + 10**9, until_ns=first_ns + 2 * 10**9, filters={}, check=UNRESTRICTED
    )

    assert await read_actions(EventStream(bus, clock, query)) == ["start", "die"]
    assert bus.listener_count == 0


async def test_until_alone_returns_the_history_up_to_it() -> None:
    clock = FakeClock()
    first_ns = clock.now_ns()
    bus = bus_with_history(clock)

    query = EventQuery(until_ns=first_ns + 10**9, filters={}, check=UNRESTRICTED)

    assert await read_actions(EventStream(bus, clock, query)) == ["create", "start"]


async def test_without_bounds_there_is_no_history() -> None:
    clock = FakeClock()
    bus = bus_with_history(clock)
    chunks = EventStream(bus, clock, EventQuery(filters={}, check=UNRESTRICTED))

    bus.publish("container", "rename", "a", {})

    assert [message["Action"] for message in lines(await anext(chunks))] == ["rename"]


async def test_live_events_follow_history_without_gap_or_repetition() -> None:
    clock = FakeClock()
    first_ns = clock.now_ns()
    bus = bus_with_history(clock)
    chunks = EventStream(bus, clock, EventQuery(since_ns=first_ns, filters={}, check=UNRESTRICTED))

    history = lines(await anext(chunks))
    bus.publish("container", "destroy", "a", {})
    live = lines(await anext(chunks))

    assert [message["Action"] for message in history] == ["create", "start", "die"]
    assert [message["Action"] for message in live] == ["destroy"]


async def test_stream_ends_at_until() -> None:
    clock = FakeClock()
    bus = EventBus(clock)
    query = EventQuery(until_ns=clock.now_ns() + 20_000_000, filters={}, check=UNRESTRICTED)

    async with asyncio.timeout(5):
        assert await read_actions(EventStream(bus, clock, query)) == []


async def test_client_disconnect_unsubscribes() -> None:
    clock = FakeClock()
    bus = EventBus(clock)
    chunks = EventStream(bus, clock, EventQuery(filters={}, check=UNRESTRICTED))
    waiting = asyncio.ensure_future(anext(chunks))
    await asyncio.sleep(0)

    waiting.cancel()
    await asyncio.gather(waiting, return_exceptions=True)
    await chunks.aclose()

    assert bus.listener_count == 0


async def test_stream_subscribes_before_the_first_read() -> None:
    """A client acts as soon as it sees the response headers, and must see the resulting events."""
    clock = FakeClock()
    bus = EventBus(clock)
    chunks = EventStream(bus, clock, EventQuery(filters={}, check=UNRESTRICTED))

    bus.publish("container", "start", "a", {})

    assert [message["Action"] for message in lines(await anext(chunks))] == ["start"]


def test_since_after_until_is_refused() -> None:
    clock = FakeClock()
    query = EventQuery(since_ns=5 * 10**9, until_ns=4 * 10**9, filters={}, check=UNRESTRICTED)

    with pytest.raises(InvalidArgument, match=r"`since` time \(5\) cannot be after `until`"):
        EventStream(EventBus(clock), clock, query)


@pytest.mark.parametrize("legacy", [True, False])
async def test_old_versions_see_status_id_and_from(legacy: bool) -> None:
    clock = FakeClock()
    first_ns = clock.now_ns()
    bus = EventBus(clock)
    bus.publish("container", "start", "abc", {"image": "busybox"})
    bus.publish("volume", "create", "data", {"driver": "local"})
    clock.advance(1)
    query = EventQuery(
        since_ns=first_ns, until_ns=clock.now_ns(), filters={}, legacy=legacy, check=UNRESTRICTED
    )

    container, volume = lines(await anext(EventStream(bus, clock, query)))

    expected = {"status": "start", "id": "abc", "from": "busybox"} if legacy else {}
    assert {key: container[key] for key in ("status", "id", "from") if key in container} == expected
    assert "status" not in volume


async def test_dropped_subscriber_ends_its_stream() -> None:
    clock = FakeClock()
    bus = EventBus(clock, backlog=2)
    chunks = EventStream(bus, clock, EventQuery(filters={}, check=UNRESTRICTED))
    first = asyncio.ensure_future(anext(chunks))
    await asyncio.sleep(0)
    for turn in range(4):
        bus.publish("container", f"act{turn}", "a", {})

    received = [message["Action"] for message in lines(await first)]

    assert received == ["act0", "act1"]
    with pytest.raises(StopAsyncIteration):
        await anext(chunks)
