"""Report the status of tasks to the managers: immediately when idle, in batches when busy."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from agent.link.link import Link
from agent.tasks.assignments_wire import statuses_to_wire
from protos import calls
from skep.api.errors import Overloaded
from skep.api.types.tasks import TaskStatus
from skep.process.notifier import Notifier

_MAX_BATCH_SIZE = 1000
# Keeps a batch below gRPC's limit of 4 MiB. Only the `Err` and `Message` fields can be long.
_MAX_BATCH_CHARACTERS = 500_000


class Reporter:
    """Keeps the latest status of each task until a manager has received it."""

    def __init__(self) -> None:
        self._pending: dict[str, TaskStatus] = {}
        self._has_pending = asyncio.Event()
        self._dequeued = Notifier()

    @property
    def is_idle(self) -> bool:
        """Whether a manager has received every status."""
        return not self._pending

    def report(self, task_id: str, status: TaskStatus) -> None:
        """Enqueue a status, replacing any unsent status of the same task."""
        self._pending[task_id] = status
        self._has_pending.set()

    def forget(self, task_id: str) -> None:
        """Discard the unsent status of a task that is no longer assigned to this node."""
        self._pending.pop(task_id, None)
        self._dequeued.notify()

    async def wait_sent(self, task_id: str) -> None:
        """Wait until the task's latest status has been sent or discarded."""
        await self._dequeued.wait_for(lambda: task_id not in self._pending)

    async def run(self, link: Link) -> None:
        """Send status updates until the session fails. Errors: SkepError if an RPC fails."""
        while True:
            await self._has_pending.wait()
            batch = _next_batch(self._pending)
            if not batch:
                self._has_pending.clear()
                continue
            try:
                await link.call(calls.REPORT_TASKS, statuses_to_wire(link.session_id, batch))
            except Overloaded as error:
                await link.wait_out(error)
            else:
                self._acknowledge(batch)

    def _acknowledge(self, batch: Mapping[str, TaskStatus]) -> None:
        for task_id, status in batch.items():
            if self._pending.get(task_id) is status:
                del self._pending[task_id]
        self._dequeued.notify()


def _next_batch(pending: Mapping[str, TaskStatus]) -> dict[str, TaskStatus]:
    """Return the statuses for the next message, at least one."""
    batch: dict[str, TaskStatus] = {}
    characters = 0
    for task_id, status in pending.items():
        characters += len(status.Err) + len(status.Message)
        if batch and (len(batch) >= _MAX_BATCH_SIZE or characters > _MAX_BATCH_CHARACTERS):
            break
        batch[task_id] = status
    return batch
