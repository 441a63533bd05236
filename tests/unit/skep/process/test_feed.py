"""A feed's wake-ups, its end, and its release."""

from __future__ import annotations

import asyncio

import pytest

from skep.process.tasks import cancel
from tests.fakes.feeds import ListFeed


def test_feed_is_read_at_the_start_and_after_each_wake() -> None:
    feed = ListFeed(b"a")
    assert [*feed.read()] == [b"a"]
    feed.values.append(b"b")
    assert [*feed.read()] == []

    feed.wake()

    assert [*feed.read()] == [b"b"]


def test_wake_during_a_read_is_not_lost() -> None:
    feed = ListFeed(b"a")
    values = feed.read()
    next(values)

    feed.add(b"b")

    assert [*values] == [b"b"]


def test_closed_feed_fails_every_read_with_the_first_reason() -> None:
    feed = ListFeed(b"a")

    feed.close(EOFError())
    feed.close(ValueError())

    for _ in range(2):
        with pytest.raises(EOFError):
            next(feed.read())


async def test_iteration_waits_for_values_and_releases_the_feed_when_cancelled() -> None:
    feed = ListFeed()
    values = aiter(feed)
    asyncio.get_running_loop().call_soon(feed.add, b"a")
    assert await anext(values) == b"a"
    waiting = asyncio.ensure_future(anext(values))
    await asyncio.sleep(0)

    await cancel(waiting)

    assert feed.released.is_set()
