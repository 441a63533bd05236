"""Tasks that end although their service is no job: the label `skep.may-exit`."""

from __future__ import annotations

from api.compose_labels import MAY_EXIT, is_on
from api.types.tasks import RestartCondition, TaskState
from manager.core.objects.task import Task


def has_completed(task: Task) -> bool:
    """Return whether a task has done its work, so that its end is no failure."""
    policy = task.spec.RestartPolicy
    return (
        task.status.State is TaskState.COMPLETE
        and is_on(task.service_labels, MAY_EXIT)
        and policy is not None
        and policy.Condition in (RestartCondition.NONE, RestartCondition.ON_FAILURE)
    )
