"""Findings about running tasks that clients cannot reach."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from manager.monitoring.overview.core.service_reporter import ServiceReporter
from manager.orchestrator.core.readiness import choose_check
from manager.stacks.progress.ports import iter_port_faults
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.queries.task_summaries import TaskSummaries
from skep.api.types.deploys.readiness import PortState
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level


def check_ports(
    reporter: ServiceReporter, summaries: TaskSummaries, *, has_traffic_problem: bool
) -> Iterator[Finding]:
    """Report the worst fault of a service's ports. Real requests say more than the node's own."""
    # A stack's defaults can change without its services, so they are part of the cache's key.
    check = choose_check(reporter.view, reporter.service, has_rollout=False)
    is_strict = check is not None and check.closed_wait_s is None
    name, summarize = f"ports:{is_strict}", partial(_summarize, is_strict=is_strict)
    for state, level, message, task_id in summaries.compute(name, reporter.service, summarize):
        if not (has_traffic_problem and state.is_open):
            yield reporter.report(level, "not-answering", message, task_id=task_id)


def _summarize(
    view: View, service: Service, *, is_strict: bool
) -> list[tuple[PortState, Level, str, str]]:
    faults = []
    for task, port, fault in iter_port_faults(view, service):
        report = task.status.Readiness
        if report and (report.IsSettled or port.State is PortState.LOOPBACK):
            # A task without any listener may be a standby, or may still be starting.
            # A service that works behind a proxy may publish only a debugger's port.
            has_wrong_port = is_strict and bool(report.OtherPorts)
            is_misdirected = port.State is PortState.LOOPBACK or has_wrong_port
            is_dead = is_misdirected and not any(other.State.is_open for other in report.Ports)
            level = Level.ERROR if is_dead else Level.WARNING
            faults.append((port.State, level, f"task {task.slot_name} {fault}", task.id))
    return sorted(faults, key=lambda fault: (fault[1] is not Level.ERROR, fault[2]))[:1]
