"""Fake task files, without a tmpfs."""

from __future__ import annotations

from collections.abc import Sequence

from agent.core.task_files import TaskFile, TaskFileMount


class FakeTaskFiles:
    """Implements `TaskFiles`."""

    def __init__(self) -> None:
        self.placed: dict[str, list[TaskFile]] = {}

    async def write(self, task_id: str, files: Sequence[TaskFile]) -> list[TaskFileMount]:
        """Record the files."""
        if files:
            self.placed[task_id] = [*files]
        return [TaskFileMount(f"/tasks/{task_id}/{n}", file.target) for n, file in enumerate(files)]

    async def remove(self, task_id: str) -> None:
        """Delete the task's files."""
        self.placed.pop(task_id, None)

    async def list_task_ids(self) -> set[str]:
        """Return the tasks that have files."""
        return set(self.placed)
