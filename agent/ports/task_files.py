"""Interface to the storage of tasks' secret and config files, which are never written to disk."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from agent.core.task_files import TaskFile, TaskFileMount


class TaskFiles(Protocol):
    """Stores the secret and config files of each task in memory."""

    async def write(self, task_id: str, files: Sequence[TaskFile]) -> list[TaskFileMount]:
        """Write a task's files, replacing existing ones; return their mounts. Errors: Internal."""
        ...

    async def remove(self, task_id: str) -> None:
        """Delete a task's files, if there are any."""
        ...

    async def list_task_ids(self) -> set[str]:
        """Return the ids of the tasks that have files."""
        ...
