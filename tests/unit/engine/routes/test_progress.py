"""Progress streams are ordered, rate-limited and bounded."""

from __future__ import annotations

import asyncio
import json

import pytest

from engine.routes.progress import ProgressFeed, stream_progress
from skep.api.errors import SkepError
from tests.fakes.clock import FakeClock


async def collect(feed: ProgressFeed) -> list[str]:
    """End a feed, and return its lines as `status current`."""
    feed.end()
    text = b"".join([part async for part in feed.batches()])
    lines = [json.loads(line) for line in text.splitlines()]
    return [f"{message['status']} {message.get('progressDetail', {}).get('current', '')}".strip()
            for message in lines]  # fmt: skip


async def test_lines_come_in_order() -> None:
    feed = ProgressFeed(FakeClock())
    feed.report_message("Pulling")
    feed.report_step("Waiting", "a")
    feed.report_bytes("Downloading", "a", 1, 9)
    feed.report_step("Pull complete", "a")

    assert await collect(feed) == ["Pulling", "Waiting", "Downloading 1", "Pull complete"]


async def test_slow_client_gets_only_the_latest_progress() -> None:
    clock = FakeClock()
    feed = ProgressFeed(clock)
    for current in range(1, 1000):
        feed.report_bytes("Downloading", "a", current, 9999)
        clock.advance(1)

    assert await collect(feed) == ["Downloading 999"]


async def test_progress_is_limited_to_ten_updates_a_second() -> None:
    """The final update is always sent."""
    clock = FakeClock()
    feed = ProgressFeed(clock)
    batches = feed.batches()
    positions = []
    for current in range(1, 101):
        feed.report_bytes("Downloading", "a", current, 100)
        clock.advance(0.01)
        if current in {1, 50, 100}:
            positions.append(json.loads(await anext(batches))["progressDetail"]["current"])

    assert positions[-1] == 100
    assert positions[0] == 1
    assert 41 <= positions[1] <= 50


async def test_empty_feed_ends_its_reader() -> None:
    """A refused pull produces no lines."""
    feed = ProgressFeed(FakeClock())
    reader = asyncio.create_task(collect(feed))

    assert await reader == []


class Refused(SkepError):
    """An error raised by the work under test."""


async def test_error_is_raised_before_the_first_line_and_streamed_after_it() -> None:
    """An early error gets an HTTP status, and a later one still reaches the client."""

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


async def test_closing_the_stream_cancels_the_work() -> None:
    """The work is cancelled even before the first read."""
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


async def test_unexpected_exception_ends_the_stream_with_a_message() -> None:
    async def work(feed: ProgressFeed) -> None:
        feed.report_message("Step 1")
        raise ValueError("no arguments")

    text = b"".join([part async for part in await stream_progress(FakeClock(), work)])

    assert json.loads(text.splitlines()[-1])["error"] == "internal error: ValueError: no arguments"
