"""Findings about *silent* nodes, which are not down but have no recent report, and their tasks."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from manager.health.core.evidence import Evidence
from manager.health.core.findings import format_doctor_command
from manager.monitoring.overview.core.checks import Basis
from manager.reporting.finding import FindingSubject, format_span, join_names, suggest_ps_command
from manager.state.core.query import View
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from manager.state.queries.node_status import has_session, is_disconnected, is_lost, is_up
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.nodes import NodeState, has_engine
from skep.api.types.tasks import TaskState
from skep.process.times import SECOND_NS

# After an election all nodes are silent, and visiting all their tasks would delay their return.
_MAX_SEPARATE_NODES: Final = 10


class SilentNodes:
    """The silent nodes of one view, given the leader's evidence by node id.

    basis:  the nodes' reports, as evidence for other checks.
    """

    def __init__(self, view: View, evidence: Mapping[str, Evidence], now_s: float) -> None:
        self._view = view
        self._evidence = evidence
        self._now_s = now_s
        nodes = [node for node in view.unfiltered.nodes.scan() if _must_report(node)]
        self._silent = [node for node in nodes if not self._has_reported(node)]
        reports = filter(None, (evidence.get(node.id) for node in nodes))
        ages_s = [now_s - report.checked_s for report in reports if not report.pending_check]
        age_s = round(max(ages_s, default=0), 1) if len(ages_s) == len(nodes) else None
        self.basis = Basis(age_s, is_fresh=not self._silent)

    def check_nodes(self) -> Iterator[Finding]:
        """Report the silent nodes, except those whose status says why they are silent."""
        nodes = [node for node in self._silent if not is_disconnected(node) and not is_lost(node)]
        if len(nodes) > _MAX_SEPARATE_NODES:
            names = join_names([node.display_name for node in nodes])
            message = f"{names} have not reported, so the state of their tasks is unknown"
            yield FindingSubject("cluster").report_unknown(
                Level.ERROR, "node-silent", message, "skep node ls"
            )
            return
        for node in nodes:
            name = node.display_name
            # A paused node has announced its silence.
            level = Level.WARNING if node.status.State == NodeState.DISCONNECTED else Level.ERROR
            yield FindingSubject("node", name, node.id).report_unknown(
                level, "node-silent", self._describe(node), format_doctor_command(name)
            )

    def check_tasks(self) -> Iterator[Finding]:
        """Report each service with tasks that were last seen running on a silent node."""
        view = self._view
        by_service: dict[str, list[Task]] = {}
        for node in self._silent if len(self._silent) <= _MAX_SEPARATE_NODES else ():
            for task in filter(_is_said_to_run, view.tasks.by(node=node.id)):
                by_service.setdefault(task.service_id, []).append(task)
        for service in filter(None, map(view.services.get, by_service)):
            tasks = by_service[service.id]
            names = {view.unfiltered.nodes.require(task.node_id).display_name for task in tasks}
            count = "its task" if len(tasks) == 1 else f"its {len(tasks)} tasks"
            message = f"the state of {count} on {join_names([*names])} is unknown"
            yield FindingSubject("service", service.spec.Name, tasks[0].node_id).report_unknown(
                Level.WARNING, "tasks-unknown", message, suggest_ps_command(service.spec)
            )

    def _has_reported(self, node: Node) -> bool:
        evidence = self._evidence.get(node.id)
        if evidence is None or evidence.pending_check:
            return False
        return evidence.is_fresh(self._now_s) and has_session(node)

    def _describe(self, node: Node) -> str:
        if (evidence := self._evidence.get(node.id)) is not None:
            if evidence.pending_check and evidence.is_fresh(self._now_s):
                return f"it is connected, but has not finished checking {evidence.pending_check}"
            age = format_span(round((self._now_s - evidence.received_s) * SECOND_NS))
            return f"its last report is {age} old"
        if has_session(node):
            return "it is connected, but has not finished its checks"
        return "it has not reported to this leader"


def _must_report(node: Node) -> bool:
    """Return whether a node may run tasks. One without an address has never registered."""
    return is_up(node) and bool(node.status.Addr) and has_engine(node.description)


def _is_said_to_run(task: Task) -> bool:
    return task.status.State is TaskState.RUNNING and task.desired_state <= TaskState.COMPLETE
