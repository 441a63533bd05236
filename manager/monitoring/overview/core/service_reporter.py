"""Build the findings about one service, with the change and the task that explain them."""

from __future__ import annotations

from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.monitoring.overview.core.recent_changes import WINDOW_NS, RecentChanges
from manager.reporting.finding import FindingSubject
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from skep.api.reasons.tasks import TaskReason, parse_task_error
from skep.api.types.monitoring.node_health import TaskFault
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.process.times import to_api_time

_LOCAL_REASONS: Final = tuple(TaskFault)


class ServiceReporter(Struct, frozen=True):
    """A service under inspection at `now_ns`."""

    view: View
    service: Service
    changes: RecentChanges
    now_ns: int

    def report(
        self,
        level: FindingLevel,
        reason: str,
        message: str,
        command: str = "",
        *,
        task_id: str = "",
        node_id: str = "",
        started_ns: int = 0,
        window_ns: int = WINDOW_NS,
        old_task: Task | None = None,
    ) -> Finding:
        """Return a finding. By default, its command reads the log of `task_id`.

        node_id:     the node at which the problem lies, if that is known.
        started_ns:  when the problem began; 0 if no earlier change is to be named.
        window_ns:   how long before that a change may lie.
        old_task:    the outdated task in which the problem lies, so its update is not the cause.
        """
        name = self.service.spec.Name
        # A deleted task may still have a kept log, but only newer clients find that by its id.
        ref = task_id if task_id in self.view.tasks else name
        command = command or f"skep service logs --tail 20 {ref}"
        finding = FindingSubject("service", name, node_id).report(level, reason, message, command)
        finding = replace(finding, ServiceID=self.service.id, TaskID=task_id)
        if not started_ns:
            return finding
        is_local = reason in _LOCAL_REASONS or TaskReason.OUT_OF_MEMORY in parse_task_error(message)
        after = self.changes.explain(
            self.service, started_ns, window_ns, is_local=is_local, old_task=old_task
        )
        return replace(
            finding,
            Since=to_api_time(started_ns),
            After=after.text,
            NodeID=node_id or after.node_id,
        )
