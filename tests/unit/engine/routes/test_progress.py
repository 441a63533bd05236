"""Progress on its way: in order, thinned, bounded."""

from __future__ import annotations

import asyncio
import json

import pytest

from api.errors import SkepError
from engine.routes.progress import ProgressFeed, stream_progress
from tests.fakes.clock import FakeClock


async def gathered(feed: ProgressFeed) -> list[str]:
    """End a feed and return what it says as `status current`."""
    feed.end()
    text = b"".join([part async for part in feed.batches()])
    lines = [json.loads(line) for line in text.splitlines()]
    return [f"{each['status']} {each.get('progressDetail', {}).get('current', '')}".strip()
            for each in lines]  # fmt: skip


async def test_lines_come_in_order() -> None:
    """Nothing is lost."""
    feed = ProgressFeed(FakeClock())
    feed.report_message("Pulling")
    feed.report_step("Waiting", "a")
    feed.report_bytes("Downloading", "a", 1, 9)
    feed.report_step("Pull complete", "a")

    assert ["Pulling", "Waiting", "Downloading 1", "Pull complete"] == await gathered(feed)


async def test_a_client_that_does_not_read_is_sent_the_last_place() -> None:
    """However long the download takes meanwhile."""
    clock = FakeClock()
    feed = ProgressFeed(clock)
    for current in range(1, 1000):
        feed.report_bytes("Downloading", "a", current, 9999)
        clock.advance(1)

    assert ["Downloading 999"] == await gathered(feed)


async def test_a_bar_moves_ten_times_a_second_at_most() -> None:
    """And is always sent when it is full."""
    clock = FakeClock()
    feed = ProgressFeed(clock)
    batches = feed.batches()
    seen = []
    for current in range(1, 101):
        feed.report_bytes("Downloading", "a", current, 100)
        clock.advance(0.01)
        if current in {1, 50, 100}:
            seen.append(json.loads(await anext(batches))["progressDetail"]["current"])

    assert 100 == seen[-1]
    assert 1 == seen[0]
    assert 41 <= seen[1] <= 50


async def test_a_feed_that_ends_empty_ends_its_reader() -> None:
    """A pull that was refused."""
    feed = ProgressFeed(FakeClock())
    reader = asyncio.create_task(gathered(feed))

    assert [] == await reader


class Refused(SkepError):
    """What work ends with."""


async def test_an_error_before_the_first_line_is_raised_and_later_it_is_the_last_line() -> None:
    """So a refusal has a status, and a failure on the way is told all the same."""

    async def refuse(_: ProgressFeed) -> None:
        raise Refused("no")

    async def fail(feed: ProgressFeed) -> None:
        feed.report_message("Begun")
        await asyncio.sleep(0)
        raise Refused("no")

    with pytest.raises(Refused):
        await stream_progress(FakeClock(), refuse)
    lines = [line async for line in await stream_progress(FakeClock(), fail)]

    assert b'"error":"no"' in lines[-1]


async def test_a_reader_that_leaves_ends_the_work() -> None:
    """Also before it has read anything."""
    ended = asyncio.Event()

    async def work(feed: ProgressFeed) -> None:
        feed.report_message("Begun")
        try:
            await asyncio.Event().wait()
        finally:
            ended.set()

    lines = await stream_progress(FakeClock(), work)
    await lines.aclose()

    assert ended.is_set()
