"""Interface to the storage of tasks' secret and config files, which are never written to disk."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from agent.core.task_files import TaskFile, TaskFileMount


class TaskFiles(Protocol):
    """Stores the secret and config files of each task in memory."""

    async def write(
        self, task_id: str, files: Sequence[TaskFile], *, is_switchable: bool = False
    ) -> list[TaskFileMount]:
        """Write a task's files, replacing existing ones; return their mounts. Errors: Internal."""
        ...

    def locate(
        self, task_id: str, files: Sequence[TaskFile], *, is_switchable: bool = False
    ) -> dict[str, str]:
        """Return the host path of each file that `write` stores, by its target."""
        ...

    async def switch(self, task_id: str, files: Sequence[TaskFile]) -> None:
        """Give a task's switchable files new content, all at one moment. Errors: Internal.

        This starts a new *generation* of the files, unless their content is unchanged.
        """
        ...

    async def find_unnotified(self, task_id: str) -> int | None:
        """Return the current generation if the task has not been told of it. Errors: Internal."""
        ...

    async def mark_notified(self, task_id: str, generation: int) -> None:
        """Record that a task was told of a generation. Errors: Internal."""
        ...

    async def remove(self, task_id: str) -> None:
        """Delete a task's files, if there are any."""
        ...

    async def exists(self, task_id: str) -> bool:
        """Return whether a task has files."""
        ...

    async def list_task_ids(self) -> set[str]:
        """Return the ids of the tasks that have files."""
        ...
