"""Select the tasks whose logs `docker service logs` streams."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.objects.task import Task
from skep.api.types.monitoring.kept_logs import KeptLogSelector
from skep.api.types.tasks import TaskState


class LogSelector(Struct, frozen=True):
    """The ids of the services and tasks whose logs are requested.

    kept:           the kept logs to include.
    kept_node_ids:  the nodes that may have them; empty for all nodes.
    """

    service_ids: frozenset[str] = frozenset()
    task_ids: frozenset[str] = frozenset()
    kept: KeptLogSelector | None = None
    kept_node_ids: frozenset[str] = frozenset()

    def for_resumption(self, started_ns: int) -> LogSelector:
        """Exclude the logs kept since a read began, whose lines the reader got from their tasks."""
        if self.kept is None or self.kept.removed_before_ns:
            return self
        return replace(self, kept=replace(self.kept, removed_before_ns=started_ns))

    def matches(self, task: Task) -> bool:
        """Return whether a task is selected and has been assigned to a node."""
        is_selected = task.service_id in self.service_ids or task.id in self.task_ids
        has_log = bool(task.node_id) and task.one_off is None
        return is_selected and has_log and task.status.State >= TaskState.ASSIGNED

    def tasks(self, view: View) -> Iterable[Task]:
        """Yield the selected tasks, including tasks that have ended but are still stored."""
        for service_id in sorted(self.service_ids):
            yield from filter(self.matches, view.tasks.by(service=service_id))
        for task_id in sorted(self.task_ids):
            task = view.tasks.get(task_id)
            if task is not None and self.matches(task):
                yield task
