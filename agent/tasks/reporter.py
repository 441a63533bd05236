"""Report the status of tasks to the managers: at once when idle, in batches when busy."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from agent.ports.dispatcher import DispatcherClient
from api.types.tasks import TaskStatus
from process.notifier import Notifier

_BATCH = 1000
# A message may have 4 MiB, and only a status' texts can be long.
_BATCH_CHARACTERS = 500_000


class Reporter:
    """Keeps the latest status of each task until a manager has received it."""

    def __init__(self) -> None:
        self._waiting: dict[str, TaskStatus] = {}
        self._news = asyncio.Event()
        self._moved = Notifier()

    def report(self, task_id: str, status: TaskStatus) -> None:
        """Queue a status, replacing an unsent one of the same task."""
        self._waiting[task_id] = status
        self._news.set()

    def forget(self, task_id: str) -> None:
        """Stop reporting a task that the managers no longer know."""
        self._waiting.pop(task_id, None)
        self._moved.notify()

    async def sent(self, task_id: str) -> None:
        """Wait until all reports on a task are sent."""
        await self._moved.wait_for(lambda: task_id not in self._waiting)

    async def run(self, dispatcher: DispatcherClient, session_id: str) -> None:
        """Send reports over this session until it fails. Errors: the SkepError of the call."""
        while True:
            await self._news.wait()
            batch = _first(self._waiting)
            if not batch:
                self._news.clear()
                continue
            await dispatcher.update_task_status(session_id, batch)
            self._taken(batch)

    def _taken(self, batch: Mapping[str, TaskStatus]) -> None:
        for task_id, status in batch.items():
            if self._waiting.get(task_id) is status:
                del self._waiting[task_id]
        self._moved.notify()


def _first(waiting: Mapping[str, TaskStatus]) -> dict[str, TaskStatus]:
    """Return the statuses for the next message, at least one."""
    batch: dict[str, TaskStatus] = {}
    characters = 0
    for task_id, status in waiting.items():
        characters += len(status.Err) + len(status.Message)
        if batch and (len(batch) >= _BATCH or characters > _BATCH_CHARACTERS):
            break
        batch[task_id] = status
    return batch
