"""Fake task files, without a tmpfs."""

from __future__ import annotations

from collections.abc import Sequence

from agent.executor.core.task_files import TaskFile, TaskFileMount


class FakeTaskFiles:
    """Implements `TaskFiles`."""

    def __init__(self) -> None:
        self.placed: dict[str, list[TaskFile]] = {}
        self._generations: dict[str, int] = {}
        self._notified: dict[str, int] = {}

    async def write(
        self, task_id: str, files: Sequence[TaskFile], *, is_switchable: bool = False
    ) -> list[TaskFileMount]:
        """Record the files."""
        if is_switchable:
            self._generations[task_id] = self._notified[task_id] = 1
        if files:
            self.placed[task_id] = [*files]
        return [TaskFileMount(f"/tasks/{task_id}/{n}", file.target) for n, file in enumerate(files)]

    def locate(
        self, task_id: str, files: Sequence[TaskFile], *, is_switchable: bool = False
    ) -> dict[str, str]:
        """Return made-up host paths."""
        return {file.target: f"/tasks/{task_id}{file.target}" for file in files}

    async def switch(self, task_id: str, files: Sequence[TaskFile]) -> None:
        """Record the files as a new generation, if they differ."""
        if self.placed.get(task_id, []) != [*files]:
            self._generations[task_id] += 1
            self.placed[task_id] = [*files]

    async def remove_previous(self, task_id: str) -> None:
        """Do nothing: only the current generation is kept."""

    async def find_pending_generation(self, task_id: str) -> int | None:
        """Return the current generation, unless it was marked."""
        generation = self._generations[task_id]
        return None if generation == self._notified[task_id] else generation

    async def mark_notified(self, task_id: str, generation: int) -> None:
        """Mark a generation."""
        self._notified[task_id] = generation

    async def remove(self, task_id: str) -> None:
        """Delete the task's files."""
        self.placed.pop(task_id, None)

    async def exists(self, task_id: str) -> bool:
        """Return whether a task has files."""
        return task_id in self.placed

    async def list_task_ids(self) -> set[str]:
        """Return the tasks that have files."""
        return set(self.placed)
