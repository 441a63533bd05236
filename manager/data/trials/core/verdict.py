"""Decide whether a trial's failure counts against the backup, and describe a success."""

from __future__ import annotations

from manager.orchestrator.claims.core.consumers import State
from manager.state.objects.task import Task
from manager.state.objects.trial import TrialOutcome, TrialReplica
from manager.state.objects.volume_operation import VolumeOperation
from skep.api.reasons.tasks import TaskReason
from skep.api.types.tasks import TaskState


def excuse_failure(state: State, operation: VolumeOperation) -> TrialOutcome | None:
    """Return the outcome if the cluster or the trial's limits have ended its last task."""
    assert operation.restore is not None
    assert operation.trial is not None
    loads = [v.load for v in operation.restore.volumes if v.load and not v.is_staged]
    replicas = [replica for replica in operation.trial.replicas if not replica.evidence]
    started = [(o.service_id, o.task_id) for o in loads] + [
        (o.service_id, o.task_id) for o in replicas
    ]
    for service_id, task_id in started:
        service = state.services.get(service_id)
        if service is None or service.is_removed:
            return TrialOutcome.INTERRUPTED
        if task_id and (outcome := _excuse_task(state.tasks.get(task_id))):
            return outcome
    return None


def _excuse_task(task: Task | None) -> TrialOutcome | None:
    if task is None or task.desired_state > TaskState.COMPLETE:
        return TrialOutcome.INTERRUPTED
    if TaskReason.NODE_RESTARTED in task.reasons:
        return TrialOutcome.INTERRUPTED
    has_started = TaskState.STARTING <= task.status.State != TaskState.REJECTED
    lacks_room = TaskReason.DISK_FULL in task.reasons or TaskReason.OUT_OF_MEMORY in task.reasons
    return TrialOutcome.INCONCLUSIVE if lacks_room or not has_started else None


def explain_end(task: Task | None) -> str:
    """Return why a trial's task will not run, or no longer does; "" if it starts or runs."""
    if task is None:
        return "its task was removed"
    error = task.status.Err.removeprefix("task: ")
    if task.desired_state > TaskState.COMPLETE:
        return (task.one_off and task.one_off.stop_reason) or "its task was stopped"
    if task.status.State > TaskState.RUNNING:
        return error or "it has exited"
    is_refused = task.status.State is TaskState.PENDING
    return error if is_refused or TaskReason.UNHEALTHY in task.reasons else ""


def describe_evidence(name: str, replica: TrialReplica, *, has_health_check: bool) -> str:
    """Return what a replica has shown on the restored data."""
    if not replica.starts:
        return f"the query of {name} has passed"
    if replica.queries:
        return f"{name} {'was healthy' if has_health_check else 'ran'}, and its query has passed"
    if has_health_check:
        return f"{name} was healthy"
    return f"{name} kept running, but has no health check and no query"
