"""Build the secret and config files of tasks from the node's assignments."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

from agent.executor.core.assignments import Assignments
from agent.executor.core.task_files import TaskFile, build_task_files
from agent.executor.core.task_to_container import TemplateNodeInfo
from agent.secrets.credentials import TaskCredentials
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.cluster.assignments import AssignedTask
from skep.process.notifier import Notifier


class TaskFileBuilder:
    """Builds a task's secret and config files.

    Secrets are never stored on disk, so after a restart `build` waits for a manager to resend them.

    on_resolved:  called with a task's id once the task's leases have been acquired.
    """

    def __init__(
        self,
        node: Callable[[], TemplateNodeInfo],
        credentials: TaskCredentials,
        on_resolved: Callable[[str], None],
        get_level: Callable[[], CompatibilityLevel],
    ) -> None:
        self._get_level = get_level
        self._node = node
        self._credentials = credentials
        self._on_resolved = on_resolved
        self._assignments = Assignments()
        self._assignments_changed = Notifier()
        self._has_assignments = asyncio.Event()

    def set_assignments(self, assignments: Assignments) -> None:
        """Use the secrets and configs that a manager has sent."""
        self._assignments = assignments
        self._has_assignments.set()
        self._assignments_changed.notify()

    async def wait_for_secrets(self, task: AssignedTask) -> None:
        """Wait until the node has every secret of a task."""
        spec = task.Spec.ContainerSpec
        ids = {reference.SecretID for reference in spec.Secrets} if spec is not None else set()
        await self._assignments_changed.wait_for(lambda: ids <= self._assignments.secrets.keys())

    async def build(self, task: AssignedTask) -> Sequence[TaskFile]:
        """Return a task's files, with its leased secrets. Errors: SkepError."""
        if has_files(task):
            await self._has_assignments.wait()
        assignments, node = self._assignments, self._node()
        secrets = await self._credentials.resolve(task, node, assignments.secrets)
        self._on_resolved(task.ID)
        return build_task_files(task, node, secrets, assignments.configs, self._get_level())


def has_files(task: AssignedTask) -> bool:
    """Return whether a task has secrets or configs."""
    spec = task.Spec.ContainerSpec
    return spec is not None and bool(spec.Secrets or spec.Configs)
