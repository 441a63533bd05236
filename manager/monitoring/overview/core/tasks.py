"""Findings about a service's tasks: missing replicas, crashes and failing jobs."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from msgspec.structs import replace

from manager.monitoring.overview.core.crashes import (
    check_crashes,
    estimate_onset_ns,
    list_tasks_with_crashes,
)
from manager.monitoring.overview.core.jobs import (
    check_overdue_run,
    check_scheduled_job,
    find_failed_runs,
    report_unknown_outcome,
)
from manager.monitoring.overview.core.recent_changes import WINDOW_NS, get_loss_ns
from manager.monitoring.overview.core.service_reporter import ServiceReporter
from manager.monitoring.overview.core.slot_causes import (
    SLOW_START_MESSAGE,
    UnfilledSlotCause,
    explain_unfilled_slot,
    suggest_command,
)
from manager.orchestrator.claims.core.placement import find_serving_task
from manager.orchestrator.core.completion import has_completed
from manager.orchestrator.core.crash_loops import (
    CRASH_LOOP_EXITS,
    EARLY_EXIT_NS,
    count_crashes,
)
from manager.orchestrator.core.defaults import restart_policy
from manager.orchestrator.core.dependencies import find_wait
from manager.orchestrator.core.exclusive_jobs import find_unreported_attempt
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.core.slots import group_slot_histories, is_global, list_eligible_node_ids
from manager.orchestrator.core.updater import is_updating
from manager.reporting.finding import format_span, is_recent
from manager.stacks.progress.availability import (
    has_run_as_server,
    is_exited_server,
    list_completed_tasks,
)
from manager.state.core.query import View
from manager.state.core.tables import slot_key
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.node_status import is_up
from manager.state.queries.task_summaries import TaskSummaries
from manager.tasks.core.index import SlotCounts
from skep.api.behavior_changes.v0_5 import PLANNED_GAPS
from skep.api.labels.table.services import MAY_EXIT, SCHEDULE
from skep.api.reasons.tasks import TaskReason
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.nodes import NodeState
from skep.api.types.tasks import TaskState
from skep.process.times import MINUTE_NS, SECOND_NS

_LEVELS: Final = tuple(Level)
_PLANNED_GAP_NS: Final = 8 * SECOND_NS
"""An update or a move may leave a service without a task for this long, before it is an error."""


def check_tasks(
    reporter: ServiceReporter, summaries: TaskSummaries, slot_counts: SlotCounts | None
) -> Iterator[Finding]:
    """Report the most severe cause of missing tasks or a failing job, and recent crashes.

    slot_counts:  counts from the task index, if available, used to skip *steady* (healthy) slots.
    """
    service = reporter.service
    if (attempt := find_unreported_attempt(reporter.view, service)) is not None:
        yield report_unknown_outcome(reporter, attempt)
        return
    is_steady = slot_counts is not None and slot_counts.steady_count >= get_replicas(service.spec)
    are_slots_filled = is_steady or summaries.get("is_complete", service)
    findings = [] if are_slots_filled else [*_check_slots(reporter, summaries, slot_counts)]
    crashes = _list_crash_findings(reporter, summaries, slot_counts, is_steady=is_steady)
    yield from _merge_crashes(findings, crashes)
    has_error = any(finding.Level is Level.ERROR for finding in findings)
    if service.job is not None and SCHEDULE.is_set(service.spec.Labels) and not has_error:
        yield from check_scheduled_job(reporter)
        yield from check_overdue_run(reporter)
    if not findings and not are_slots_filled:
        yield from _check_late_exits(reporter)


def _list_crash_findings(
    reporter: ServiceReporter,
    summaries: TaskSummaries,
    slot_counts: SlotCounts | None,
    *,
    is_steady: bool,
) -> list[Finding]:
    view, service = reporter.view, reporter.service
    if slot_counts is None:
        tasks = summaries.compute("crashed", service, list_tasks_with_crashes)
    else:
        tasks = [] if is_steady else _list_slot_tasks(view, service, slot_counts.unsteady_slots)
        ids = set(slot_counts.restarted_ids) - {task.id for task in tasks}
        tasks += map(view.tasks.require, sorted(ids))
    return [*check_crashes(reporter, tasks)] if tasks else []


def _merge_crashes(unfilled: list[Finding], crashes: list[Finding]) -> list[Finding]:
    """Combine the findings about unfilled slots and about crashes, so that no crash shows twice."""
    if not crashes or any(finding.Reason == "crash-loop" for finding in unfilled):
        return unfilled
    if loops := [finding for finding in crashes if finding.Reason == "crash-loop"]:
        task_ids = {loop.TaskID for loop in loops if loop.Level is Level.ERROR}
        return [finding for finding in unfilled if finding.TaskID not in task_ids] + loops
    return unfilled if any(finding.TaskID for finding in unfilled) else unfilled + crashes


def _check_late_exits(reporter: ServiceReporter) -> Iterator[Finding]:
    """Report a service that may exit, such as a worker, if it has done so after a long run."""
    now_ns = reporter.now_ns
    for task in list_completed_tasks(reporter.view, reporter.service, now_ns):
        if has_run_as_server(task) and is_recent(task.ended_ns, now_ns):
            message = f"task {task.slot_name} has exited with 0 after "
            message += format_span(task.ended_ns - task.running_ns)
            message += "; `restart: always` would restart it"
            yield reporter.report(
                Level.WARNING, "exited", message, task_id=task.id, started_ns=task.ended_ns
            )
            return


def _check_slots(
    reporter: ServiceReporter, summaries: TaskSummaries, slot_counts: SlotCounts | None
) -> Iterator[Finding]:
    view, service, now_ns = reporter.view, reporter.service, reporter.now_ns
    node_ids = set(list_eligible_node_ids(view, service)) if is_global(service) else None
    unsteady_tasks = (
        None if slot_counts is None else _list_slot_tasks(view, service, slot_counts.unsteady_slots)
    )
    slots = group_slot_histories(view, service, node_ids, unsteady_tasks).values()
    unfilled = [
        tasks
        for tasks in slots
        if not any(_is_stable_or_complete(view, t, now_ns) for t in tasks)
        and not _has_exited_as_expected(
            view, service, max(tasks, key=lambda task: task.meta.created_ns)
        )
    ]
    running = len(slots) - len(unfilled) + (0 if slot_counts is None else slot_counts.steady_count)
    desired = len(slots)
    if service.job is None:
        desired = get_replicas(service.spec) if node_ids is None else len(node_ids)
    if running >= desired:
        # All slots are filled. Cache this result unless it depends on other objects: on node labels
        # for a global service, or on the dependent services for a service that is allowed to exit.
        if node_ids is None and not MAY_EXIT.is_set(service.spec.Labels):
            summaries.put("is_complete", service, value=True)
        return
    may_serve = any(find_serving_task(view, tasks) is not None for tasks in unfilled)
    causes = [explain_unfilled_slot(view, service, tasks, now_ns) for tasks in unfilled]
    starting = UnfilledSlotCause("starting", "starting", Level.PROGRESS)
    cause = min(causes, key=lambda cause: _LEVELS.index(cause.level), default=starting)
    # Checked once, and not for each slot, because this visits all tasks of the dependencies.
    wait_reason = find_wait(view, service).reason
    is_down = (
        service.job is None and not (running or may_serve) and _is_outage(view, unfilled, now_ns)
    )
    if is_down and cause.level is not Level.ERROR:
        message = f"waits for {wait_reason}" if wait_reason else cause.message
        cause = replace(cause, reason="start-delayed", message=message, level=Level.ERROR)
    elif cause.level is Level.PROGRESS:
        if wait_reason:
            cause = UnfilledSlotCause("dependency", f"waits for {wait_reason}", Level.PROGRESS)
        elif service.job is not None or is_updating(service):
            return
    elif cause.reason == "slow-start" and wait_reason:
        cause = replace(cause, message=f"{SLOW_START_MESSAGE}: waits for {wait_reason}")
    counts = f"{running} of {desired} tasks run: " if service.job is None and not may_serve else ""
    started_ns = min((_estimate_start_ns(view, tasks) for tasks in unfilled), default=0)
    window_ns = WINDOW_NS
    if service.job is not None and (runs := find_failed_runs(view, service)) is not None:
        started_ns, window_ns = runs.started_ns, runs.window_ns
    finding = reporter.report(
        cause.level,
        cause.reason,
        counts + cause.message,
        suggest_command(service, cause),
        task_id=cause.log_task_id,
        node_id=_find_absent_node_id(view, unfilled),
        started_ns=0 if cause.level is Level.PROGRESS else started_ns,
        window_ns=window_ns,
    )
    yield replace(finding, IsUnknown=cause.is_unknown)


def _estimate_start_ns(view: View, tasks: list[Task]) -> int:
    """Return when an unfilled slot began to fail, given its tasks, oldest first."""
    newest = tasks[-1]
    # A task on a lost node does not end. Failures before its start belong to an earlier problem.
    last_run = _find_last_run(tasks)
    if last_run is not None and not last_run.ended_ns:
        if loss_ns := get_loss_ns(view.nodes.get(last_run.node_id)):
            return loss_ns
        if last_run is not newest:
            tasks = tasks[tasks.index(last_run) :]
    ended = [task for task in tasks if task.ended_ns and task.spec == newest.spec]
    if not ended or not (newest.ended_ns or newest.attempt):
        return newest.meta.created_ns
    last = ended[-1]
    # The last task of a removed node is deleted, so `last` may have ended long before the problem.
    if newest.meta.created_ns - last.ended_ns > restart_policy(last.spec).delay_ns + MINUTE_NS:
        return newest.meta.created_ns
    crashes = count_crashes(last, last.spec, last.ended_ns)
    is_crash = crashes is not None and crashes.task_id == last.id
    return estimate_onset_ns(crashes) if crashes and is_crash else last.ended_ns


def _is_outage(view: View, slots: list[list[Task]], now_ns: int) -> bool:
    """Return whether an unfilled slot has run a task, other than one just stopped on purpose."""
    for tasks in slots:
        if (last_run := _find_last_run(tasks)) is not None:
            is_planned = last_run.status.State is TaskState.SHUTDOWN
            is_long = now_ns - tasks[-1].meta.created_ns >= _PLANNED_GAP_NS
            if not is_planned or (is_long and not is_change_disabled(view, PLANNED_GAPS)):
                return True
    return False


def _find_last_run(tasks: list[Task]) -> Task | None:
    return next((task for task in reversed(tasks) if task.running_ns), None)


def _find_absent_node_id(view: View, slots: list[list[Task]]) -> str:
    """Return a node that is not ready, and has an unfilled slot's last task or data; "" if none."""
    for tasks in slots:
        waits_for_data = TaskReason.WAITS_FOR_DATA in tasks[-1].reasons
        for task in filter(None, (tasks[-1], _find_last_run(tasks))):
            node = view.nodes.get(task.node_id) if waits_for_data or not task.ended_ns else None
            if node is not None and node.status.State != NodeState.READY:
                return node.id
    return ""


def _list_slot_tasks(view: View, service: Service, slots: Collection[int]) -> list[Task]:
    ids = (id_ for slot in slots for id_ in view.tasks.list_ids(slot=slot_key(service.id, slot)))
    return list(map(view.tasks.require, sorted(ids)))


def _is_stable_or_complete(view: View, task: Task, now_ns: int) -> bool:
    """Return whether a task is running and not crash-looping, or has completed its job."""
    if task.status.State is not TaskState.RUNNING:
        return task.job_iteration is not None and task.status.State is TaskState.COMPLETE
    is_crashing = task.consecutive_early_exits >= CRASH_LOOP_EXITS
    if is_crashing and now_ns - task.running_ns < EARLY_EXIT_NS:
        return False
    return is_up(view.nodes.get(task.node_id))


def _has_exited_as_expected(view: View, service: Service, task: Task) -> bool:
    return has_completed(task) and not is_exited_server(view, service, task)
