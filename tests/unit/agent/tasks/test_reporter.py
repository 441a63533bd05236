"""Task statuses are reported in batches that fit into a gRPC message."""

from __future__ import annotations

import asyncio

from agent.tasks.reporter import Reporter
from protos import calls
from skep.api.types.tasks import TaskState, TaskStatus
from tests.fakes.link import fake_link
from tests.support.waiting import step_until


class SizeCheckingDispatcher:
    """Rejects messages above gRPC's size limit."""

    def __init__(self) -> None:
        self.sizes: list[int] = []

    async def update_task_status(self, request) -> None:
        assert request.ByteSize() < 4 << 20
        self.sizes.append(len(request.updates))


async def test_long_errors_are_split_into_several_batches() -> None:
    """A node would otherwise retry an oversized message for ever."""
    reporter, manager = Reporter(), SizeCheckingDispatcher()
    for number in range(1500):
        status = TaskStatus(State=TaskState.FAILED, Err="\N{SNOWMAN}" * 4000)
        reporter.report(f"t{number}", status)

    link = fake_link({calls.REPORT_TASKS: manager.update_task_status})
    running = asyncio.ensure_future(reporter.run(link))
    await step_until(lambda: sum(manager.sizes) == 1500, "all reports")
    running.cancel()

    assert 100 < max(manager.sizes) < 1000
