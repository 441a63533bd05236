"""Findings about a service's tasks: missing replicas, failing jobs and credentials."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.monitoring.overview.core.crashes import (
    check_crashes,
    describe_error,
    list_tasks_with_crashes,
)
from manager.monitoring.overview.core.jobs import (
    check_overdue_run,
    check_scheduled_job,
    find_failed_runs,
)
from manager.monitoring.overview.core.recent_changes import WINDOW_NS
from manager.monitoring.overview.core.service_reporter import ServiceReporter
from manager.orchestrator.claims.core.placement import (
    WAITS_FOR_DATA,
    describe_serving,
    find_serving_task,
)
from manager.orchestrator.core.completion import has_completed
from manager.orchestrator.core.crash_loops import (
    CRASH_LOOP_EXITS,
    EARLY_EXIT_NS,
    count_crashes,
)
from manager.orchestrator.core.dependencies import find_wait
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.core.restart import is_finished
from manager.orchestrator.core.slots import group_slot_histories, is_global, list_eligible_node_ids
from manager.orchestrator.core.updater import is_updating
from manager.orchestrator.drain.core.lifecycle import is_healthy
from manager.reporting.finding import FindingSubject, format_span, is_recent, suggest_ps_command
from manager.stacks.core.exited_servers import (
    has_run_as_server,
    is_exited_server,
    list_completed_tasks,
)
from manager.state.core.query import View
from manager.state.core.tables import slot_key
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_disconnected, is_up
from manager.state.queries.task_state import is_refused_by_scheduler
from manager.state.queries.task_summaries import TaskSummaries
from manager.tasks.core.index import SlotCounts
from skep.api.labels.table.services import MAY_EXIT, SCHEDULE
from skep.api.types.overview import Finding
from skep.api.types.overview import FindingLevel as Level
from skep.api.types.tasks import CREDENTIALS_EXPIRED, PULL_STALLED_PREFIX, UNHEALTHY, TaskState
from skep.process.times import MINUTE_NS, SECOND_NS

SLOW_START_NS: Final = 5 * MINUTE_NS
"""A task that has not started after this time is reported as an error, even if it never failed."""
_SLOW_START_MESSAGE: Final = "not started after five minutes"
_DELAYED_START_NS: Final = 12 * SECOND_NS
"""Warn about a task that no node has accepted after this time. An image pull may take longer."""
_START_REASONS: Final = ("starting", "start-delayed", "slow-start")
_LEVELS: Final = tuple(Level)
# Task errors are plain text, so image errors are recognized by keyword.
_IMAGE_ERROR: Final = re.compile(r"image|pull|manifest|registry|/v2/", re.IGNORECASE)
_FAILED_STATES: Final = (TaskState.FAILED, TaskState.REJECTED, TaskState.COMPLETE)


class _UnfilledSlotCause(Struct, frozen=True):
    """Why a slot has no running task; `log_task_id` is the task whose log may have details."""

    reason: str
    message: str
    level: Level = Level.ERROR
    log_task_id: str = ""


_DEPENDENCY_EXITED: Final = _UnfilledSlotCause(
    "exited",
    "it has exited with 0, although other services need it; `restart: always` would restart it",
)


def check_tasks(
    reporter: ServiceReporter, summaries: TaskSummaries, slot_counts: SlotCounts | None
) -> Iterator[Finding]:
    """Report the most severe cause of missing tasks or a failing job, and recent crashes.

    slot_counts:  counts from the task index, if available, used to skip *steady* (healthy) slots.
    """
    view, service = reporter.view, reporter.service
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
    running += sum(find_serving_task(view, tasks) is not None for tasks in unfilled)
    causes = [_explain_unfilled_slot(view, service, tasks, now_ns) for tasks in unfilled]
    starting = _UnfilledSlotCause("starting", "starting", Level.PROGRESS)
    cause = min(causes, key=lambda cause: _LEVELS.index(cause.level), default=starting)
    # Checked once, and not for each slot, because this visits all tasks of the dependencies.
    wait_reason = find_wait(view, service).reason
    if cause.level is Level.PROGRESS:
        if wait_reason:
            cause = _UnfilledSlotCause("dependency", f"waits for {wait_reason}", Level.PROGRESS)
        elif service.job is None and not running and _is_long_outage(unfilled, now_ns):
            cause = replace(cause, reason="start-delayed", level=Level.WARNING)
        elif service.job is not None or is_updating(service):
            return
    elif cause.reason == "slow-start" and wait_reason:
        cause = replace(cause, message=f"{_SLOW_START_MESSAGE}: waits for {wait_reason}")
    counts = f"{running} of {desired} tasks run: " if service.job is None else ""
    started_ns = min(map(_estimate_start_ns, unfilled), default=0)
    window_ns = WINDOW_NS
    if service.job is not None and (runs := find_failed_runs(view, service)) is not None:
        started_ns, window_ns = runs.started_ns, runs.window_ns
    yield reporter.report(
        cause.level,
        cause.reason,
        counts + cause.message,
        _suggest_command(service, cause),
        task_id=cause.log_task_id,
        started_ns=0 if cause.level is Level.PROGRESS else started_ns,
        window_ns=window_ns,
    )


def _estimate_start_ns(tasks: list[Task]) -> int:
    """Return when an unfilled slot began to fail, given its tasks, oldest first."""
    newest = tasks[-1]
    ended = [task for task in tasks if task.ended_ns and task.spec == newest.spec]
    if not ended or not (newest.ended_ns or newest.attempt):
        return newest.meta.created_ns
    last = ended[-1]
    crashes = count_crashes(last, last.spec, last.ended_ns)
    is_crash = crashes is not None and crashes.task_id == last.id
    return crashes.first_ns if crashes and is_crash else last.ended_ns


def _is_long_outage(slots: list[list[Task]], now_ns: int) -> bool:
    """Return whether any slot that once ran a task now has a replacement that is slow to start."""
    return any(
        any(task.running_ns for task in tasks)
        and now_ns - max(task.meta.created_ns for task in tasks) >= _DELAYED_START_NS
        for tasks in slots
    )


def _suggest_command(service: Service, cause: _UnfilledSlotCause) -> str:
    if cause.log_task_id and cause.reason not in _START_REASONS:
        return f"skep service logs --tail 20 {cause.log_task_id}"
    if cause is _DEPENDENCY_EXITED:
        return f"docker service update --force {service.spec.Name}"
    return "skep claim ls" if cause.reason == "volume" else suggest_ps_command(service.spec)


def _list_slot_tasks(view: View, service: Service, slots: Collection[int]) -> list[Task]:
    ids = (id_ for slot in slots for id_ in view.tasks.list_ids(slot=slot_key(service.id, slot)))
    return list(map(view.tasks.require, sorted(ids)))


def check_credentials(view: View, service: Service) -> list[Finding]:
    """Report running tasks whose credentials cannot be renewed, or whose replacement is stuck."""
    tasks = view.tasks.by(service=service.id)
    healthy = {t.id: t for t in tasks if is_healthy(t) and t.desired_state <= TaskState.COMPLETE}
    errors_by_task = {
        task.ending_task_id: f"its replacement cannot start: {task.status.Err}"
        for task in sorted(tasks, key=lambda task: task.meta.created_ns)
        if task.status.Err and task.ending_task_id in healthy
    }
    errors_by_task |= {task.id: task.status.Err for task in healthy.values() if task.status.Err}
    errors = [*errors_by_task.values()]
    if expired := [error for error in errors if CREDENTIALS_EXPIRED in error]:
        level, message = Level.ERROR, f"{len(expired)} of its tasks lack credentials: {expired[0]}"
    elif errors:
        level = Level.WARNING
        message = f"the credentials of {len(errors)} of its tasks are at risk: {errors[0]}"
    else:
        return []
    name = service.spec.Name
    command = suggest_ps_command(service.spec)
    return [FindingSubject("service", name).report(level, "credentials", message, command)]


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


def _explain_unfilled_slot(
    view: View, service: Service, tasks: list[Task], now_ns: int
) -> _UnfilledSlotCause:
    """Return why a slot is unfilled, and mention any task that still serves on a down node."""
    cause = _find_cause(view, service, tasks, now_ns)
    if (serving := find_serving_task(view, tasks)) is None:
        return cause
    name = view.nodes.require(serving.node_id).display_name
    message = f"{name} is down, {describe_serving(serving)}"
    if cause.reason in ("volume", "node-down"):
        return _UnfilledSlotCause("node-down", message, Level.WARNING)
    return replace(cause, message=f"{message}; its replacement: {cause.message}")


def _find_cause(view: View, service: Service, tasks: list[Task], now_ns: int) -> _UnfilledSlotCause:
    newest = max(tasks, key=lambda task: (task.meta.created_ns, task.attempt))
    if is_refused_by_scheduler(newest):
        waits_for_volume = newest.status.Err.startswith(WAITS_FOR_DATA)
        return _UnfilledSlotCause("volume" if waits_for_volume else "no-node", newest.status.Err)
    if is_exited_server(view, service, newest):
        return _DEPENDENCY_EXITED
    if is_finished(newest, now_ns):
        prefix = "not restarted" if service.job is None else "the job failed"
        cause = _describe_failure(newest, prefix, "exited")
        return cause if service.job is None else replace(cause, reason="job-failed")
    last_ended = max(
        (task for task in tasks if task.ended_ns), key=lambda task: task.ended_ns, default=None
    )
    is_looping = newest.consecutive_early_exits >= CRASH_LOOP_EXITS
    is_restart = newest.attempt > 0 or last_ended is newest
    if last_ended is not None and is_restart and last_ended.status.State in _FAILED_STATES:
        prefix, reason = ("crash loop", "crash-loop") if is_looping else ("restarting", "exited")
        return _describe_failure(last_ended, prefix, reason)
    if last_ended is None and is_looping:
        return _UnfilledSlotCause("crash-loop", "crash loop; the task history keeps no ended task")
    return _describe_start(view, newest, now_ns)


def _describe_start(view: View, newest: Task, now_ns: int) -> _UnfilledSlotCause:
    if newest.node_id and not is_up(view.nodes.get(newest.node_id)):
        return _UnfilledSlotCause("node-down", "a task's node is down")
    if (node := view.nodes.get(newest.node_id)) is not None and is_disconnected(node):
        return _UnfilledSlotCause(
            "node-disconnected", "a task's node has lost its connection to the leader"
        )
    if PULL_STALLED_PREFIX in newest.status.Err:
        return _UnfilledSlotCause("image", f"a task {newest.status.Err}")
    state = newest.status.Err or f"a task is {newest.status.State.value}"
    waited_ns = now_ns - max(newest.meta.created_ns, newest.start_ns)
    # A task stays in this state until its health check passes, whose output then has the cause.
    task_id = newest.id if newest.status.State is TaskState.STARTING else ""
    if waited_ns >= SLOW_START_NS:
        message = f"{_SLOW_START_MESSAGE}: {state}"
        return _UnfilledSlotCause("slow-start", message, log_task_id=task_id)
    is_due = TaskState.READY < newest.desired_state <= TaskState.COMPLETE
    if is_due and waited_ns >= _DELAYED_START_NS and newest.status.State <= TaskState.ASSIGNED:
        if node is not None and newest.status.State is TaskState.ASSIGNED:
            state = f"{node.display_name} has not accepted a task: check its daemon"
        return _UnfilledSlotCause("start-delayed", state, Level.WARNING)
    return _UnfilledSlotCause("starting", state, Level.PROGRESS, task_id)


def _describe_failure(task: Task, prefix: str, reason: str) -> _UnfilledSlotCause:
    error = describe_error(task.status.Err, task.spec) or "the container exited with 0"
    container = task.status.ContainerStatus
    if UNHEALTHY in error:
        return _UnfilledSlotCause("unhealthy", f"{prefix}: {error}", log_task_id=task.id)
    if task.status.State is TaskState.REJECTED or container is None or not container.ContainerID:
        reason = "image" if _IMAGE_ERROR.search(error) else "rejected"
        return _UnfilledSlotCause(reason, f"a task cannot start: {error}")
    return _UnfilledSlotCause(reason, f"{prefix}: {error}", log_task_id=task.id)
