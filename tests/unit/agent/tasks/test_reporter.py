"""Task statuses are reported in batches that fit into a gRPC message."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from agent.tasks.reporter import Reporter
from skep.api.types.tasks import TaskState, TaskStatus
from tests.support.waiting import step_until


class SizeCheckingDispatcher:
    """Rejects messages above gRPC's size limit."""

    def __init__(self) -> None:
        self.sizes: list[int] = []

    async def update_task_status(self, session_id: str, batch: Mapping[str, TaskStatus]) -> None:
        del session_id
        assert sum(len(status.Err.encode()) for status in batch.values()) < 4 << 20
        self.sizes.append(len(batch))


async def test_long_errors_are_split_into_several_batches() -> None:
    """A node would otherwise retry an oversized message for ever."""
    reporter, manager = Reporter(), SizeCheckingDispatcher()
    for number in range(1500):
        status = TaskStatus(State=TaskState.FAILED, Err="\N{SNOWMAN}" * 4000)
        reporter.report(f"t{number}", status)

    running = asyncio.ensure_future(reporter.run(manager, "s"))  # type: ignore[arg-type] # one call
    await step_until(lambda: sum(manager.sizes) == 1500, "all reports")
    running.cancel()

    assert 100 < max(manager.sizes) < 1000
