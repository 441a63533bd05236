"""Findings about a job's failed and overdue runs, read from the tasks that its history keeps."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from msgspec import Struct

from manager.monitoring.overview.core.crashes import describe_error
from manager.monitoring.overview.core.recent_changes import WINDOW_NS
from manager.monitoring.overview.core.service_reporter import ServiceReporter
from manager.orchestrator.core.cron_schedule import parse_schedule
from manager.orchestrator.core.draft import get_slot_key
from manager.orchestrator.core.exclusive_jobs import explain_unknown_outcome
from manager.reporting.finding import format_span, suggest_ps_command
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from skep.api.cluster_errors import InvalidSpec
from skep.api.reasons.tasks import TaskReason
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.tasks import TaskState
from skep.process.times import DAY_NS, HOUR_NS, MINUTE_NS

_MIN_OVERDUE_NS: Final = 10 * MINUTE_NS
_OVERDUE_FACTOR: Final = 3
# Before the next run is due, only the job's own past shows a hang, so the margins are wider.
_MIN_HUNG_NS: Final = HOUR_NS
_HUNG_FACTOR: Final = 10
_MIN_EARLIER_RUNS: Final = 3


class FailedRuns(Struct, frozen=True):
    """A job's failed runs since its last successful run.

    task:        the last task that failed.
    started_ns:  when the first of these runs began, or when its node's restart ended it.
    window_ns:   the time between the successful run and then; any change in it may be the cause.
    """

    task: Task
    started_ns: int
    window_ns: int


def find_failed_runs(view: View, service: Service) -> FailedRuns | None:
    """Return the failed runs since the last success; runs without a result are skipped."""
    runs: dict[int, list[Task]] = {}
    for task in view.tasks.by(service=service.id):
        if task.job_iteration is not None:
            runs.setdefault(task.job_iteration, []).append(task)
    failures: list[Task] = []
    started_ns, window_ns = 0, DAY_NS
    for iteration, tasks in sorted(runs.items(), reverse=True):
        run_started_ns = min(task.meta.created_ns for task in tasks)
        completed = {get_slot_key(t) for t in tasks if t.status.State is TaskState.COMPLETE}
        unfinished = [task for task in tasks if get_slot_key(task) not in completed]
        if failed := [*filter(_has_failed, unfinished)]:
            failures, started_ns = failures + failed, run_started_ns
        elif not unfinished and _has_all_slots(service, iteration, [*completed]):
            window_ns = max(started_ns - run_started_ns, WINDOW_NS)
            break
    if not failures:
        return None
    if all(TaskReason.NODE_RESTARTED in task.reasons for task in failures):
        started_ns = min(task.ended_ns for task in failures)
    return FailedRuns(max(failures, key=lambda task: task.ended_ns), started_ns, window_ns)


def report_unknown_outcome(reporter: ServiceReporter, task: Task) -> Finding:
    """Report an attempt whose node is down or gone."""
    message = explain_unknown_outcome(reporter.view, task)
    command = suggest_ps_command(reporter.service.spec)
    return reporter.report(Level.ERROR, "job-unknown", message, command, node_id=task.node_id)


def check_scheduled_job(reporter: ServiceReporter) -> Iterator[Finding]:
    """Report a failed run while the next run waits or is in progress."""
    if (runs := find_failed_runs(reporter.view, reporter.service)) is None:
        return
    task = runs.task
    message = (
        f"the job failed {format_span(reporter.now_ns - task.ended_ns)} ago, and no run has "
        f"succeeded since: {describe_error(task.status.Err, task.spec)}"
    )
    yield reporter.report(
        Level.ERROR,
        "job-failed",
        message,
        task_id=task.id,
        started_ns=runs.started_ns,
        window_ns=runs.window_ns,
    )


def check_overdue_run(reporter: ServiceReporter) -> Iterator[Finding]:
    """Report a run that takes far longer than earlier runs; sooner if the next run is due."""
    tasks, now_ns = reporter.view.tasks.by(service=reporter.service.id), reporter.now_ns
    running = [task for task in tasks if task.status.State is TaskState.RUNNING and task.running_ns]
    if (task := min(running, key=lambda task: task.running_ns, default=None)) is None:
        return
    completed = [t for t in tasks if t.status.State is TaskState.COMPLETE and t.running_ns]
    usual_ns = max((t.ended_ns - t.running_ns for t in completed), default=0)
    run_ns = now_ns - task.running_ns
    if run_ns < max(_MIN_OVERDUE_NS, _OVERDUE_FACTOR * usual_ns):
        return
    try:
        schedule = parse_schedule(reporter.service.spec)
    except InvalidSpec:  # the job's status reports this
        return
    is_next_due = schedule is not None and 0 < schedule.next_ns(task.running_ns) <= now_ns
    has_past = len({t.job_iteration for t in completed} - {task.job_iteration}) >= _MIN_EARLIER_RUNS
    if is_next_due or (has_past and run_ns >= max(_MIN_HUNG_NS, _HUNG_FACTOR * usual_ns)):
        message = f"its run has lasted {format_span(run_ns)}"
        message += ", and the next one is already due" if is_next_due else ""
        message += f"; earlier runs took up to {format_span(usual_ns)}" if usual_ns else ""
        yield reporter.report(Level.WARNING, "job-overdue", message, task_id=task.id)


def _has_failed(task: Task) -> bool:
    return task.status.State in (TaskState.FAILED, TaskState.REJECTED)


def _has_all_slots(service: Service, iteration: int, slots: Sequence[object]) -> bool:
    """Return whether a run has no further tasks to start."""
    mode = service.spec.Mode.ReplicatedJob
    is_current = service.job is not None and service.job.iteration == iteration
    return not is_current or mode is None or len(slots) >= (mode.TotalCompletions or 0)
