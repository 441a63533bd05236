"""A pull that hangs is named; a slow one is not."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from agent.health.tasks import PullMonitor
from skep.process.tasks import cancel
from skep.registry.session import RegistryActivity, track_chunks
from tests.fakes.clock import FakeClock

NOTICE = "waits for its image: the registry r.example:5000 does not answer"


class Pull:
    """A watched download of the chunks in `arriving`; it unpacks after the chunk b""."""

    def __init__(self) -> None:
        self.clock = FakeClock()
        self.watch = PullMonitor(self.clock)
        self.arriving: asyncio.Queue[bytes] = asyncio.Queue()
        self.notices: list[str] = []
        activity = RegistryActivity()
        self.download = asyncio.create_task(self._download(), context=activity.create_context())
        self.watcher = asyncio.create_task(self.watch.watch(activity, self.notices.append))

    async def advance(self, seconds: int, step_s: float = 1) -> None:
        for _ in range(seconds):
            await asyncio.sleep(0)
            self.clock.advance(step_s)
            for _ in range(5):
                await asyncio.sleep(0)

    async def _read(self) -> AsyncIterator[bytes]:
        while True:
            yield await self.arriving.get()

    async def _download(self) -> None:
        async for chunk in track_chunks("r.example:5000", self._read()):
            if not chunk:
                await asyncio.Event().wait()


@pytest.fixture
async def pull() -> AsyncIterator[Pull]:
    pull = Pull()
    yield pull
    await cancel(pull.download, pull.watcher)


async def test_silent_registry_is_named_until_it_answers(pull: Pull) -> None:
    await pull.advance(12)
    assert pull.notices == [NOTICE]
    assert [problem.reason for problem in pull.watch.list_problems()] == ["registry-silent"]

    pull.arriving.put_nowait(b"x")
    await pull.advance(2)

    assert (pull.notices, pull.watch.list_problems()) == ([NOTICE, ""], [])


async def test_problem_ends_with_its_task(pull: Pull) -> None:
    await pull.advance(12)

    await cancel(pull.watcher)

    assert (pull.notices, pull.watch.list_problems()) == ([NOTICE, ""], [])


async def test_slow_pull_is_no_fault(pull: Pull) -> None:
    for _ in range(10):
        await pull.advance(8)
        pull.arriving.put_nowait(b"x")

    assert pull.notices == []


async def test_own_work_is_not_the_registrys_fault(pull: Pull) -> None:
    pull.arriving.put_nowait(b"")

    await pull.advance(60)

    assert pull.notices == []


async def test_own_stall_is_not_the_registrys_fault(pull: Pull) -> None:
    await pull.advance(1, step_s=60)

    assert pull.notices == []
