"""Findings about tasks that run but do not work: their traffic, memory and volumes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, TypeAlias

from manager.inventory.core.mounts import list_task_mounts
from manager.monitoring.overview.core.crashes import describe_error
from manager.monitoring.overview.core.service_reporter import ServiceReporter
from manager.reporting.finding import FindingSubject, format_span, suggest_ps_command
from manager.reporting.traffic_verdicts import ERROR_RATE, TrafficProblem
from manager.stacks.core.history import find_matching_revision, find_origin_revision
from manager.stacks.core.members import take_snapshot
from manager.state.core.query import View
from manager.state.objects.task import Task
from manager.state.queries.node_status import get_node_name
from manager.state.queries.releases import find_release
from manager.state.queries.revisions import find_revision_number
from manager.state.queries.stacks import find_latest, list_deployed
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.monitoring.node_health import (
    DISK_FAILED,
    DISK_HUNG,
    HealthReport,
    TaskFault,
    TaskProblem,
)
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.tasks import OUT_OF_MEMORY, TaskState

TaskProblems: TypeAlias = Sequence[tuple[Task, TaskProblem]]

_DISK_FAULTS: Final = (DISK_FAILED, DISK_HUNG)
_SHORTAGES: Final = {
    TaskFault.VOLUME_FULL: (Level.ERROR, "has no {} left"),
    TaskFault.VOLUME_LOW: (Level.WARNING, "is low on {}"),
}


def check_traffic(
    reporter: ServiceReporter, problems: Iterable[TrafficProblem]
) -> Iterator[Finding]:
    """Report the leader's verdicts on a service's traffic, unless its errors are already over."""
    view, service = reporter.view, reporter.service
    for problem in (problem for problem in problems if not problem.is_undone):
        task = view.tasks.get(problem.task_id)
        old_task = task if task and task.spec != service.spec.TaskTemplate else None
        release = old_task and find_release(view, service, find_revision_number(view, old_task))
        origin = f"; the worst task is of revision {release.describe()}" if release else ""
        yield reporter.report(
            problem.level,
            problem.reason,
            problem.message + (origin if old_task else _suggest_rollback(reporter, problem)),
            _suggest_log_command(reporter.service.spec.Name, problem),
            task_id=problem.task_id,
            started_ns=problem.relapsed_ns or problem.started_ns,
            old_task=old_task,
        )


def _suggest_rollback(reporter: ServiceReporter, problem: TrafficProblem) -> str:
    """Name the way back if errors began with the stack's newest release of the service."""
    view, stack = reporter.view, reporter.service.spec.Labels.get(NAMESPACE_LABEL, "")
    if problem.reason != ERROR_RATE or not stack:
        return ""
    origin = find_origin_revision(view, stack, reporter.service)
    deployed = list_deployed(view, stack)
    if (
        len(deployed) < 2
        or origin is None
        or not origin == deployed[-1] == find_latest(view, stack)
    ):
        return ""
    cause = reporter.changes.explain(reporter.service, problem.relapsed_ns or problem.started_ns)
    if cause.deploy != origin or origin.restored_number:
        return ""
    if find_matching_revision(view, stack, take_snapshot(view, stack)) is None:
        return ""  # the rollback would undo another command's change, and keep the release
    return f"; `skep stack rollback {stack}` undoes revision {origin.number}"


def _suggest_log_command(name: str, problem: TrafficProblem) -> str:
    """Return a command that shows the requests that a problem has counted."""
    command = f"skep gateway logs --service {name}"
    if problem.reason != ERROR_RATE:
        command += f" --slower-than {problem.slow_ms}ms"
    elif not problem.has_errors_below_500:  # such as a failed gRPC call, or a broken response
        command += " --status 5xx,0"
    return f"{command} --tail 20"


def group_task_problems(
    view: View, reports: Mapping[str, HealthReport]
) -> Mapping[str, TaskProblems]:
    """Return the problems that nodes report about their own running tasks, by service id."""
    by_service: dict[str, list[tuple[Task, TaskProblem]]] = {}
    for node_id, report in reports.items():
        for problem in report.task_problems:
            task = view.tasks.get(problem.task_id)
            if task and task.node_id == node_id and task.status.State is TaskState.RUNNING:
                by_service.setdefault(task.service_id, []).append((task, problem))
    return by_service


def check_tasks_on_faulty_disks(
    view: View, reports: Mapping[str, HealthReport]
) -> Iterator[Finding]:
    """Report the services that write to a volume on a node with a dead or hung disk.

    The volume may be on another of the node's disks, so their state is unknown.
    """
    for node_id, report in reports.items():
        if not any(problem.reason in _DISK_FAULTS for problem in report.problems):
            continue
        name = get_node_name(view, node_id)
        writers = filter(_writes_to_volume, view.tasks.by(node=node_id))
        for service in filter(None, map(view.services.get, {task.service_id for task in writers})):
            message = f"it has data on {name}, and may be unable to write it"
            yield FindingSubject("service", service.spec.Name, node_id).report_unknown(
                Level.WARNING, "tasks-unknown", message, suggest_ps_command(service.spec)
            )


def _writes_to_volume(task: Task) -> bool:
    is_running = task.status.State is TaskState.RUNNING
    return is_running and any(mount.is_writable for mount in list_task_mounts(task))


def check_task_problems(reporter: ServiceReporter, problems: TaskProblems) -> Iterator[Finding]:
    """Report each kind of problem once, for the task that has had it for the longest time."""
    for fault in TaskFault:
        matches = [pair for pair in problems if pair[1].fault == fault]
        if not matches:
            continue
        task, problem = min(matches, key=lambda pair: (pair[1].since_ns, pair[0].id))
        node = reporter.view.nodes.get(task.node_id)
        place = f"task {task.slot_name} on {node.display_name if node else task.node_id}"
        if others := len({task.id for task, _ in matches}) - 1:
            place += f" and {others} more"
        if fault is TaskFault.OUT_OF_MEMORY:
            level, age = Level.WARNING, format_span(reporter.now_ns - problem.since_ns)
            message = f"a process in {place} was killed {age} ago, and the task still runs: "
            message += describe_error(OUT_OF_MEMORY, task.spec)
        else:
            level, state = _SHORTAGES[fault]
            message = (
                f"{_describe_mount(task, problem.target)} "
                f"{state.format('inodes' if problem.is_low_on_inodes else 'space')} "
                f"(its size is {problem.size_bytes / 2**20:.0f} MiB), in {place}"
            )
        yield reporter.report(
            level,
            fault,
            message,
            task_id=task.id,
            node_id=task.node_id,
            started_ns=problem.since_ns,
        )


def _describe_mount(task: Task, target: str) -> str:
    mounts = task.spec.ContainerSpec.Mounts if task.spec.ContainerSpec else []
    mount = next((m for m in mounts if m.Target.rstrip("/") == target.rstrip("/")), None)
    if mount is not None and mount.Type in ("tmpfs", "bind"):
        return f"the {mount.Type} mount at {target}"
    return f"volume {mount.Source} at {target}" if mount and mount.Source else f"volume {target}"
