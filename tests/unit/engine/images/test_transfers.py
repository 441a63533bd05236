"""Shared transfers run once for all callers, and are cancelled when the last one leaves."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field

import pytest

from engine.images.transfers import ReportBytes, Transfers
from engine.settings import LiveSettings, Settings
from skep.api.errors import Internal


@dataclass
class RecordingListener:
    """A transfer listener that records its calls."""

    events: list[str | int] = field(default_factory=list)
    was_queued: asyncio.Event = field(default_factory=asyncio.Event)

    def on_queued(self) -> None:
        self.was_queued.set()
        self.events.append("queued")

    def on_progress(self, current: int) -> None:
        self.events.append(current)


@dataclass
class BlockedTransfer:
    """A transfer that runs until `finish` is set."""

    started: asyncio.Event = field(default_factory=asyncio.Event)
    finish: asyncio.Event = field(default_factory=asyncio.Event)
    runs: int = 0
    cancelled: int = 0

    async def __call__(self, report: ReportBytes) -> None:
        self.runs += 1
        report(self.runs)
        self.started.set()
        try:
            await self.finish.wait()
        except asyncio.CancelledError:
            self.cancelled += 1
            raise


def transfers(slots: int = 3) -> Transfers:
    """Return a set of transfers."""
    return Transfers(LiveSettings(Settings(max_concurrent_downloads=slots)))


async def test_concurrent_callers_share_one_transfer() -> None:
    shared, work, listeners = (
        transfers(),
        BlockedTransfer(),
        [RecordingListener(), RecordingListener()],
    )
    waits = [asyncio.create_task(shared.run_or_join("k", work, listener)) for listener in listeners]
    await work.started.wait()

    work.finish.set()
    await asyncio.gather(*waits)

    assert work.runs == 1
    assert [listener.events for listener in listeners] == [[1], [1]]


async def test_transfer_is_cancelled_only_by_its_last_caller() -> None:
    """A later caller starts a new transfer."""
    shared, work = transfers(), BlockedTransfer()
    first, second = (
        asyncio.create_task(shared.run_or_join("k", work, RecordingListener())) for _ in range(2)
    )
    await work.started.wait()

    first.cancel()
    await asyncio.wait([first])
    assert work.cancelled == 0
    second.cancel()
    await asyncio.wait([second])
    assert work.cancelled == 1

    work.finish.set()
    await shared.run_or_join("k", work, RecordingListener())
    assert work.runs == 2


async def test_error_reaches_all_callers_and_is_not_cached() -> None:
    shared = transfers()

    async def fail(_: ReportBytes) -> None:
        raise Internal("no")

    results = await asyncio.gather(
        *(shared.run_or_join("k", fail, RecordingListener()) for _ in range(2)),
        return_exceptions=True,
    )

    assert all(isinstance(result, Internal) for result in results)
    with pytest.raises(Internal):
        await shared.run_or_join("k", fail, RecordingListener())


async def test_concurrency_is_limited_and_queued_callers_are_notified() -> None:
    shared, first, second, listener = (
        transfers(1),
        BlockedTransfer(),
        BlockedTransfer(),
        RecordingListener(),
    )
    running = asyncio.create_task(shared.run_or_join("a", first, RecordingListener()))
    await first.started.wait()
    waiting = asyncio.create_task(shared.run_or_join("b", second, listener))
    await listener.was_queued.wait()

    assert listener.events == ["queued"]
    assert second.runs == 0
    first.finish.set()
    second.finish.set()
    await asyncio.gather(running, waiting)
    assert second.runs == 1


async def test_close_cancels_all_transfers() -> None:
    shared, work = transfers(), BlockedTransfer()
    waiting = asyncio.create_task(shared.run_or_join("k", work, RecordingListener()))
    await work.started.wait()

    await shared.close()

    assert work.cancelled == 1
    await asyncio.wait([waiting])
