"""The supervisor keeps the local manager running."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from agent.swarm.core.swarm_status import ManagerPhase
from agent.swarm.ports.manager import ManagerArguments, ManagerFailed, ManagerReady
from agent.swarm.supervisor import Supervisor, SupervisorStatus
from skep.process.manager_exit import EXIT_CODE_REMOVED
from tests.fakes.clock import FakeClock
from tests.fakes.manager_process import FakeLauncher
from tests.support.waiting import step_until

ARGUMENTS = ManagerArguments(
    state_dir=Path("/state"),
    listen="0.0.0.0:2377",
    advertise="10.0.0.1:2377",
)
READY = ManagerReady("node", locked=False)
SERVING = SupervisorStatus(ManagerPhase.SERVING)


class SupervisorHarness:
    """A supervisor whose dependencies are fakes."""

    def __init__(self, *outcomes: ManagerReady | ManagerFailed) -> None:
        self.launcher = FakeLauncher([*outcomes])
        self.clock = FakeClock()
        self.statuses: list[SupervisorStatus] = []
        self.supervisor = Supervisor(
            self.launcher, self.clock, lambda: 0.0, self._record, on_removed=lambda: None
        )

    def _record(self) -> None:
        self.statuses.append(self.supervisor.status)

    @asynccontextmanager
    async def running(self, arguments: ManagerArguments = ARGUMENTS) -> AsyncIterator[None]:
        running = asyncio.ensure_future(self.supervisor.run(arguments))
        try:
            yield
        finally:
            running.cancel()
            with suppress(asyncio.CancelledError):
                await running

    async def until_serving(self, count: int) -> None:
        await step_until(
            lambda: len(self.launcher.launched) == count and self.supervisor.status == SERVING
        )


async def test_a_manager_serves_and_is_stopped_with_its_supervisor() -> None:
    harness = SupervisorHarness(READY)

    async with harness.running():
        await harness.until_serving(1)

    assert harness.supervisor.status == SupervisorStatus()
    assert harness.launcher.launched[0][1].stops == 1
    phases = [status.phase for status in harness.statuses]
    assert phases == [ManagerPhase.STARTING, ManagerPhase.SERVING, ManagerPhase.ABSENT]


async def test_removed_manager_is_not_restarted() -> None:
    """Its raft member never comes back; the node becomes a worker, or has to leave."""
    harness = SupervisorHarness(READY)

    async with harness.running():
        await harness.until_serving(1)
        harness.launcher.launched[0][1].exit(EXIT_CODE_REMOVED)
        await step_until(lambda: harness.supervisor.status.phase is ManagerPhase.ABSENT)
        harness.clock.advance(3600)
        assert "was removed from the cluster" in harness.supervisor.status.error
        assert len(harness.launcher.launched) == 1

    assert harness.supervisor.status == SupervisorStatus()


async def test_crashed_manager_is_restarted_with_backoff() -> None:
    """A manager in a crash loop must not keep the machine busy."""
    harness = SupervisorHarness(READY)

    async with harness.running():
        for count, wait_s in ((1, 0.1), (2, 0.2), (3, 0.4)):
            await harness.until_serving(count)
            harness.launcher.launched[-1][1].exit(-9)
            await step_until(lambda: harness.supervisor.status.phase is ManagerPhase.STARTING)
            assert harness.supervisor.status.error == "the manager ended with -9"
            harness.clock.advance(wait_s - 0.01)
            await asyncio.sleep(0)
            assert count == len(harness.launcher.launched)
            harness.clock.advance(0.02)
        await harness.until_serving(4)


async def test_status_shows_exit_reason() -> None:
    """`docker info` shows it: not every user can read the daemon's log."""
    harness = SupervisorHarness(READY)

    async with harness.running():
        await harness.until_serving(1)
        harness.launcher.launched[-1][1].exit(1, "database or disk is full")
        await step_until(lambda: harness.supervisor.status.phase is ManagerPhase.STARTING)

        assert harness.supervisor.status.error == "the manager ended: database or disk is full"


async def test_backoff_resets_after_long_uptime() -> None:
    harness = SupervisorHarness(ManagerFailed("no"), ManagerFailed("no"), READY)

    async with harness.running():
        for count in (1, 2):
            await step_until(lambda n=count: len(harness.launcher.launched) == n)  # type: ignore[misc] # bound
            await asyncio.sleep(0)
            harness.clock.advance(1)
        await harness.until_serving(3)
        harness.clock.advance(60)
        harness.launcher.launched[-1][1].exit(1)
        await step_until(lambda: harness.supervisor.status != SERVING)
        harness.clock.advance(0.11)
        await harness.until_serving(4)


async def test_join_arguments_are_dropped_once_manager_has_served() -> None:
    harness = SupervisorHarness(ManagerFailed("nobody there"), READY)
    joining = replace(ARGUMENTS, join=("10.0.0.2:2377",))

    async with harness.running(joining):
        await step_until(lambda: len(harness.launcher.launched) == 1)
        await asyncio.sleep(0)
        harness.clock.advance(1)
        await harness.until_serving(2)
        harness.launcher.launched[-1][1].exit(0)
        await step_until(lambda: harness.supervisor.status != SERVING)
        harness.clock.advance(1)
        await harness.until_serving(3)

    assert [arguments for arguments, _ in harness.launcher.launched] == [
        joining,
        joining,
        ARGUMENTS,
    ]


async def test_join_arguments_stay_while_manager_is_locked() -> None:
    harness = SupervisorHarness(ManagerReady("node", locked=True))
    joining = replace(ARGUMENTS, join=("10.0.0.2:2377",))

    async with harness.running(joining):
        await step_until(lambda: harness.supervisor.status.phase is ManagerPhase.LOCKED)
        harness.launcher.launched[-1][1].exit(1)
        await step_until(lambda: harness.supervisor.status.phase is ManagerPhase.STARTING)
        harness.clock.advance(1)
        await step_until(lambda: len(harness.launcher.launched) == 2)

    assert [arguments for arguments, _ in harness.launcher.launched] == [joining, joining]


async def test_first_failure_is_final_when_caller_waits() -> None:
    """`docker swarm init` shows the error, and nothing continues in the background."""
    harness = SupervisorHarness(ManagerFailed("invalid spec", 400))
    first: asyncio.Future[ManagerReady] = asyncio.get_running_loop().create_future()

    await harness.supervisor.run(replace(ARGUMENTS, init=b"{}"), first)

    with pytest.raises(ManagerFailed, match="invalid spec"):
        first.result()
    assert len(harness.launcher.launched) == 1


async def test_a_locked_manager_serves_once_it_has_its_key() -> None:
    harness = SupervisorHarness(ManagerReady("node", locked=True))

    async with harness.running():
        await step_until(lambda: harness.supervisor.status.phase is ManagerPhase.LOCKED)
        harness.supervisor.on_unlocked()

        assert harness.supervisor.status == SERVING


async def test_locked_manager_keeps_last_exit_reason() -> None:
    """A manager that is too old for the cluster's state finds this out after each unlock."""
    locked = ManagerReady("node", locked=True)
    harness = SupervisorHarness(locked, locked)

    async with harness.running():
        await step_until(lambda: harness.supervisor.status.phase is ManagerPhase.LOCKED)
        harness.launcher.launched[-1][1].exit(1, "upgrade this manager")
        await step_until(lambda: harness.supervisor.status.phase is ManagerPhase.STARTING)
        harness.clock.advance(60)
        await step_until(lambda: harness.supervisor.status.phase is ManagerPhase.LOCKED)

        assert harness.supervisor.status.error == "the manager ended: upgrade this manager"
