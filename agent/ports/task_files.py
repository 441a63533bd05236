"""The secrets and configs of tasks, as files that are in memory and never on disk."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from agent.core.task_files import PlacedFile, TaskFile


class TaskFiles(Protocol):
    """The files of each task."""

    async def place(self, task_id: str, files: Sequence[TaskFile]) -> list[PlacedFile]:
        """Write a task's files, replacing older ones; return [] for none. Errors: Internal."""
        ...

    async def remove(self, task_id: str) -> None:
        """Delete a task's files, if there are any."""
        ...

    async def tasks(self) -> set[str]:
        """Return the tasks that have files."""
        ...
