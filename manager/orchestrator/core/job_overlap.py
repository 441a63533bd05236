"""Decide whether a job still runs, so that its next run does not overlap."""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.core.cron_schedule import find_schedule
from manager.orchestrator.core.restart import may_restart
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import JobRun, Service
from manager.state.objects.task import Task
from manager.state.queries.stacks import keeps_old_behavior
from manager.state.queries.task_groups import count_matching, group_tasks
from skep.api.behavior_changes.v0_4 import FORCED_RUNS
from skep.api.labels.table.services import (
    SCHEDULE_OVERLAP,
    OverlapPolicy,
)
from skep.api.types.tasks import TaskState


def has_active_run(view: View | Transaction, service: Service) -> bool:
    """Return whether a job's current run has a task that has not ended, or is still to come."""
    assert service.job is not None
    active_count = count_matching(view, service.id, _is_active_in_run, service.job.iteration)
    return active_count > 0 or has_tasks_to_come(view, service)


def has_tasks_to_come(view: View | Transaction, service: Service) -> bool:
    """Return whether a job's run has begun, and still lacks a retry or a slot's first task."""
    run, mode = service.job, service.spec.Mode.ReplicatedJob
    if run is None or run.is_waiting:
        return False
    if count_matching(view, service.id, _awaits_retry, run.iteration):
        return True
    if mode is None:
        return False
    with group_tasks(view, service.id, _get_slot_in_run, run.iteration) as slots:
        return 0 < len(slots) < (mode.TotalCompletions or 0)


def _awaits_retry(task: Task, iteration: int) -> bool:
    # The orchestrator raises the desired state when it creates the retry, or decides against one.
    return (
        task.job_iteration == iteration
        and task.status.State in (TaskState.FAILED, TaskState.REJECTED)
        and task.desired_state <= TaskState.COMPLETE
        and may_restart(task, task.ended_ns)
    )


def _get_slot_in_run(task: Task, iteration: int) -> int | None:
    return task.slot if task.job_iteration == iteration else None


def _is_active_in_run(task: Task, iteration: int) -> bool:
    return task.job_iteration == iteration and task.status.State <= TaskState.RUNNING


def run_if_forced(tx: Transaction, old: Service, new: Service) -> tuple[Service, list[str]]:
    """Start a scheduled job on a forced update, and return the service and any warnings.

    A forced run does not count as scheduled, so it does not shift the next scheduled run.
    """
    run = new.job
    if run is None or (schedule := find_schedule(new)) is None:
        return new, []
    is_forced = new.spec.TaskTemplate.ForceUpdate > old.spec.TaskTemplate.ForceUpdate
    is_disabled = keeps_old_behavior(tx, new.spec, FORCED_RUNS)
    if is_disabled or not is_forced:
        is_changed = (
            old.spec.TaskTemplate != new.spec.TaskTemplate or old.spec.Mode != new.spec.Mode
        )
        warning = "the job has a schedule, so it does not run now: --force starts a run"
        warning += f" from the compatibility level {FORCED_RUNS.level}" if is_disabled else ""
        return new, [warning] if is_changed else []
    if schedule.overlap is not OverlapPolicy.REPLACE and has_active_run(tx, old):
        return new, [
            f"no new run starts, because the job is still running: try again later, or set the "
            f"label {SCHEDULE_OVERLAP}=replace"
        ]
    considered_ns = run.considered_ns or run.started_ns
    forced = JobRun(iteration=run.iteration + 1, started_ns=tx.now_ns, considered_ns=considered_ns)
    return replace(new, job=forced), []
