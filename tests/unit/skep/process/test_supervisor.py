"""A supervised loop restarts after a failure, and never ends another loop."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

import pytest

from skep.process.supervisor import LoopFailure, LoopSupervisor
from skep.process.tasks import cancel
from tests.fakes.clock import FakeClock
from tests.support.waiting import run_ready_tasks


class Harness:
    """Supervises a loop that raises the queued errors, beside one that never fails."""

    def __init__(self, *errors: BaseException) -> None:
        self.clock = FakeClock()
        self.supervisor = LoopSupervisor(self.clock)
        self.errors = [*errors]
        self.starts = {"faulty": 0, "steady": 0}
        self.running = 0

    @asynccontextmanager
    async def run(self):
        loops = {name: lambda name=name: self._loop(name) for name in self.starts}
        task = asyncio.create_task(self.supervisor.run(loops, ConnectionError))
        try:
            await run_ready_tasks()
            yield self
        finally:
            await cancel(task)

    async def advance(self, seconds: float, step_s: float = 0.1) -> None:
        for _ in range(round(seconds / step_s)):
            self.clock.advance(step_s)
            await run_ready_tasks()

    async def _loop(self, name: str) -> None:
        self.starts[name] += 1
        if name == "faulty" and self.errors:
            raise self.errors.pop(0)
        self.running += 1
        try:
            await asyncio.Event().wait()
        finally:
            self.running -= 1


async def test_failed_loop_restarts_after_a_growing_backoff_and_the_other_keeps_running():
    async with Harness(KeyError(), OSError()).run() as harness:
        await harness.advance(0.15, 0.15)
        assert harness.starts["faulty"] == 1
        await harness.advance(0.1)
        assert harness.starts["faulty"] == 2
        await harness.advance(0.3)
        assert harness.starts["faulty"] == 2
        await harness.advance(0.2)

        assert harness.starts == {"faulty": 3, "steady": 1}
        assert harness.running == 2
    assert harness.running == 0


async def test_failure_is_listed_for_five_minutes_without_the_errors_text():
    async with Harness(ExceptionGroup("", [KeyError("hunter2")])).run() as harness:
        await harness.advance(290, 10)
        (failure,) = harness.supervisor.list_failures()
        await harness.advance(20, 10)

        assert failure == LoopFailure("faulty", "KeyError")
        assert "hunter2" not in failure.describe("its")
        assert harness.supervisor.list_failures() == []


@pytest.mark.parametrize(
    "error", [ConnectionError(), ExceptionGroup("", [ConnectionError()]), asyncio.CancelledError()]
)
async def test_expected_error_restarts_the_loop_and_is_not_listed(error):
    async with Harness(error).run() as harness:
        await harness.advance(1)

        assert harness.starts["faulty"] == 2
        assert harness.supervisor.list_failures() == []


async def test_expected_error_beside_a_bug_is_listed():
    async with Harness(ExceptionGroup("", [ConnectionError(), KeyError()])).run() as harness:
        assert [failure.loop for failure in harness.supervisor.list_failures()] == ["faulty"]


async def test_expected_error_is_listed_once_it_has_lasted_a_minute():
    async with Harness(*[ConnectionError() for _ in range(50)]).run() as harness:
        await harness.advance(55, 1)
        assert harness.supervisor.list_failures() == []
        await harness.advance(20, 1)

        assert harness.supervisor.list_failures() == [LoopFailure("faulty", "ConnectionError")]


async def test_loop_that_turns_its_cancellation_into_an_error_is_not_restarted():
    starts = []

    async def loop():
        starts.append(1)
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            raise ConnectionError from None

    task = asyncio.create_task(LoopSupervisor(FakeClock()).run({"loop": loop}))
    await run_ready_tasks()

    await cancel(task)

    assert starts == [1]


async def test_timeout_works_in_a_loop_that_restarted_after_its_task_group_failed():
    """Before Python 3.13, such a group leaves its task marked as being cancelled."""
    clock, outcomes = FakeClock(), []

    async def fail():
        await asyncio.sleep(0)
        raise KeyError

    async def loop():
        if not outcomes:
            outcomes.append("failed")
            async with asyncio.TaskGroup() as group:
                group.create_task(fail())
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await asyncio.Event().wait()
        outcomes.append("timed out")

    task = asyncio.create_task(LoopSupervisor(clock).run({"loop": loop}))
    await run_ready_tasks()
    clock.advance(1)
    await run_ready_tasks()
    await cancel(task)

    assert outcomes == ["failed", "timed out"]
