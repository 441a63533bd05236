"""Advance and restart a worker that reloads secrets."""

from __future__ import annotations

from collections.abc import Callable

from agent.secrets.reloader import SETTLE_S
from tests.support.waiting import step_until
from tests.unit.agent.tasks.harness import WorkerHarness


async def advance_until(harness: WorkerHarness, condition: Callable[[], object]) -> None:
    def holds() -> bool:
        harness.clock.advance(SETTLE_S)
        return bool(condition())

    await step_until(holds, "the condition")


def restart_daemon(harness: WorkerHarness) -> WorkerHarness:
    """Return a new worker that has the old one's containers, files and records."""
    restarted = WorkerHarness(harness.records)
    vars(restarted.executor).update(vars(harness.executor))
    vars(restarted.files).update(vars(harness.files))
    return restarted
