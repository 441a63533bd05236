"""Start a job run on demand, and report its result."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from manager.orchestrator.core.cron_schedule import find_schedule
from manager.orchestrator.core.defaults import restart_policy
from manager.orchestrator.core.draft import get_slot_key
from manager.orchestrator.core.exclusive_jobs import (
    explain_unknown_outcome,
    find_lost_attempt,
    is_open_attempt,
)
from manager.orchestrator.core.job_overlap import has_tasks_to_come
from manager.orchestrator.core.restart import is_finished
from manager.runs.core.one_off import describe_task
from manager.state.core.additions import FIELDS
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import JobRun, Service
from manager.state.objects.task import Task
from skep.api.errors import Conflict, InvalidArgument
from skep.api.labels.table.services import SCHEDULE, OverlapPolicy
from skep.api.types.cluster.runs import JobRunState, JobRunStatus
from skep.api.types.tasks import TaskState
from skep.process.times import SECOND_NS

_FAILED_STATES = (TaskState.FAILED, TaskState.REJECTED)
_EXITED_STATES = (TaskState.COMPLETE, *_FAILED_STATES)
# A run without tasks counts as active for this long, since the orchestrator is about to add them.
_FIRST_TASK_GRACE_NS = 5 * SECOND_NS


def require_run(service: Service) -> JobRun:
    """Return a job's current run. Errors: InvalidArgument if the service is not a job."""
    if service.job is None:
        name = service.spec.Name
        raise InvalidArgument(
            f"service {name} is not a job, so it needs a command, as in `skep run {name} sh`"
        )
    return service.job


def start_run(tx: Transaction, service: Service) -> Service | None:
    """Return the service with a new job run started; None if it must wait for the current run.

    Neither the spec nor the time of the next scheduled run changes.
    Errors:  InvalidArgument; Conflict if the job is still running, or may be.
    """
    run, schedule = require_run(service), find_schedule(service)
    tasks, now_ns = tx.tasks.by(service=service.id), tx.now_ns
    if (lost := find_lost_attempt(tx, service)) is not None and is_open_attempt(lost):
        raise Conflict(f"job {service.spec.Name}: {explain_unknown_outcome(tx, lost)}")
    overlap = OverlapPolicy.SKIP if schedule is None else schedule.overlap
    is_active = _is_active(run, tasks, now_ns) or has_tasks_to_come(tx, service)
    if overlap is not OverlapPolicy.REPLACE and is_active:
        if overlap is OverlapPolicy.WAIT:
            return None
        advice = "" if schedule is None else f", or set the label {SCHEDULE}.overlap=replace"
        raise Conflict(f"the job {service.spec.Name} is still running: try again later{advice}")
    considered_ns = 0 if schedule is None else run.considered_ns or run.started_ns
    job = JobRun(
        iteration=run.iteration + 1,
        started_ns=now_ns,
        considered_ns=considered_ns,
        is_on_demand=tx.schema >= FIELDS[JobRun]["is_on_demand"],
    )
    return replace(service, job=job)


def describe_run(view: View, service: Service, iteration: int | None, now_ns: int) -> JobRunStatus:
    """Return a job's run, by default the current one. Errors: InvalidArgument."""
    current = require_run(service).iteration
    iteration = current if iteration is None else iteration
    tasks = _list_run_tasks(view.tasks.by(service=service.id), iteration)
    state = _compute_run_state(service, tasks, now_ns, is_current=iteration == current)
    if iteration != current and state in (JobRunState.RUNNING, JobRunState.RETRYING):
        state = JobRunState.REPLACED
    statuses = [describe_task(view, task) for task in tasks]
    if iteration == current and (lost := find_lost_attempt(view, service)) and lost in tasks:
        # Clients take a failed run's reason from its last task that has ended.
        state, error = JobRunState.FAILED, explain_unknown_outcome(view, lost)
        status = statuses.pop(tasks.index(lost))
        statuses.append(replace(status, State=TaskState.ORPHANED, Err=error))
    return JobRunStatus(Iteration=iteration, State=state, Tasks=statuses)


def _is_active(run: JobRun, tasks: Iterable[Task], now_ns: int) -> bool:
    current = _list_run_tasks(tasks, run.iteration)
    if not current:
        return not run.is_waiting and now_ns - run.started_ns < _FIRST_TASK_GRACE_NS
    return any(
        task.status.State <= TaskState.RUNNING and task.desired_state <= TaskState.COMPLETE
        for task in current
    )


def _list_run_tasks(tasks: Iterable[Task], iteration: int) -> list[Task]:
    run_tasks = (task for task in tasks if task.job_iteration == iteration)
    return sorted(run_tasks, key=lambda task: (task.meta.created_ns, task.id))


def _compute_run_state(
    service: Service, tasks: list[Task], now_ns: int, *, is_current: bool
) -> JobRunState:
    latest_tasks = [*{get_slot_key(task): task for task in tasks}.values()]
    mode, completions = service.spec.Mode.ReplicatedJob, 1
    if mode is not None:
        completions = (
            (mode.MaxConcurrent or 1) if mode.TotalCompletions is None else mode.TotalCompletions
        )
    elif is_current:  # a global job gives up on a node that is drained or lost
        latest_tasks = [
            task
            for task in latest_tasks
            if task.desired_state <= TaskState.COMPLETE or task.status.State in _EXITED_STATES
        ]
    if len(latest_tasks) >= completions and all(is_finished(task, now_ns) for task in latest_tasks):
        is_complete = all(task.status.State is TaskState.COMPLETE for task in latest_tasks)
        return JobRunState.COMPLETE if is_complete else JobRunState.FAILED
    retries_forever = any(
        task.status.State in _FAILED_STATES
        and not is_finished(task, now_ns)
        and not restart_policy(task.spec).max_attempts
        for task in tasks
    )
    return JobRunState.RETRYING if retries_forever else JobRunState.RUNNING
