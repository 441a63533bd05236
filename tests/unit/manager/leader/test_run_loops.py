"""The leader's loops run for exactly one term of leadership."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from manager.leader.run_loops import run_leader_loops
from manager.loops.term import Term
from manager.raft.proposals import NotDone
from skep.process.supervisor import LoopSupervisor
from skep.process.tasks import cancel
from tests.fakes.clock import FakeClock
from tests.support.waiting import until
from tests.unit.manager.leader.terms import FakeTerms


def create_term(loop, on_close) -> Term:
    term = Term(store=None, clock=None)
    term.add_loop("loop", loop)
    term.on_close(on_close)
    return term


class LeaderHarness:
    """Runs one loop, and records its "start" and "stop", and the term's "close"."""

    def __init__(self) -> None:
        self.terms = FakeTerms()
        self.clock = FakeClock()
        self.calls: list[str] = []
        self.failures: list[Exception] = []

    def start_term(self) -> Term:
        return create_term(self._loop, lambda: self.calls.append("close"))

    async def _loop(self) -> None:
        self.calls.append("start")
        if self.failures:
            raise self.failures.pop(0)
        try:
            await asyncio.Event().wait()
        finally:
            self.calls.append("stop")


@asynccontextmanager
async def leader_harness() -> AsyncIterator[LeaderHarness]:
    harness = LeaderHarness()
    task = asyncio.create_task(
        run_leader_loops(harness.terms, harness.start_term, LoopSupervisor(harness.clock))
    )
    try:
        yield harness
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


async def test_loops_run_while_this_manager_leads() -> None:
    async with leader_harness() as harness:
        await asyncio.sleep(0)
        assert harness.calls == []

        harness.terms.set_term(1, is_leader=True)
        await until(lambda: harness.calls == ["start"])
        harness.terms.set_term(1, is_leader=False)
        await until(lambda: harness.calls == ["start", "stop", "close"])

        harness.terms.set_term(3, is_leader=True)
        await until(lambda: harness.calls[-1] == "start")


async def test_next_term_restarts_the_loops() -> None:
    """Between two own terms another leader may have changed anything."""
    async with leader_harness() as harness:
        harness.terms.set_term(1, is_leader=True)
        await until(lambda: harness.calls == ["start"])

        harness.terms.set_term(3, is_leader=True)

        await until(lambda: harness.calls == ["start", "stop", "close", "start"])


async def test_failed_loop_restarts_after_a_backoff() -> None:
    async with leader_harness() as harness:
        harness.failures += [ValueError("bug"), NotDone("leadership moves")]
        harness.terms.set_term(1, is_leader=True)
        await until(lambda: len(harness.calls) == 1)

        harness.clock.advance(0.1)
        await asyncio.sleep(0.01)
        assert len(harness.calls) == 1
        harness.clock.advance(0.1)
        await until(lambda: len(harness.calls) == 2)
        harness.clock.advance(0.4)
        await until(lambda: len(harness.calls) == 3)

        assert harness.calls == ["start"] * 3


async def test_term_is_closed_when_the_process_exits() -> None:
    async with leader_harness() as harness:
        harness.terms.set_term(1, is_leader=True)
        await until(lambda: harness.calls == ["start"])

    assert harness.calls == ["start", "stop", "close"]


async def test_next_term_starts_although_a_write_failed_as_the_leader_stepped_down() -> None:
    """A task group that is cancelled while a task fails raises the error, not the cancellation."""
    terms, calls = FakeTerms(), []

    async def write() -> None:
        await terms.wait_deposed(terms.term)
        raise NotDone("the leader has stepped down")

    async def loop() -> None:
        calls.append("start")
        async with asyncio.TaskGroup() as group:
            group.create_task(write())

    def start_term() -> Term:
        return create_term(loop, lambda: calls.append("close"))

    running = asyncio.create_task(run_leader_loops(terms, start_term, LoopSupervisor(FakeClock())))
    try:
        terms.set_term(1, is_leader=True)
        await until(lambda: calls == ["start"])
        terms.set_term(2, is_leader=False)
        await until(lambda: calls == ["start", "close"])
        terms.set_term(3, is_leader=True)
        await until(lambda: len(calls) == 3)
    finally:
        await cancel(running)

    assert calls == ["start", "close", "start", "close"]
