"""The rule for one-off tasks: they show all that `exec` in a task of the service would."""

from __future__ import annotations

from msgspec.structs import replace

from manager.access.admission.core.fields import list_service_requirements
from manager.access.admission.core.quota import (
    compute_scope_usage,
    iter_excesses,
    iter_missing_limits,
    parse_quota,
)
from manager.access.admission.core.review import Review
from manager.state.objects.owners import get_owner
from manager.state.objects.task import Task
from skep.api.errors import PermissionDenied
from skep.api.types.tasks import TaskState


def admit_one_off(review: Review, task: Task, *, is_new: bool) -> None:
    """Judge the creation, start or removal of a one-off task. Errors: PermissionDenied."""
    service = review.tx.services.get(task.service_id)
    stack = get_owner(service)
    review.rights.require("exec", "container", stack, task.name)
    if service is None or task.desired_state > TaskState.COMPLETE:
        return
    scope, spec = review.rights.get_scope(stack), replace(service.spec, TaskTemplate=task.spec)
    requirements = list_service_requirements(spec, stack, scope)
    review.require_entitlements(stack, f"service {spec.Name}", requirements)
    if not is_new or scope is None or scope.Quota is None:
        return
    for key in iter_missing_limits(scope, spec):
        raise PermissionDenied(
            f"the scope {scope.Name} has a quota of {key}, so service {spec.Name} needs a limit"
        )
    for excess in iter_excesses(compute_scope_usage(review.tx, scope), parse_quota(scope)):
        raise PermissionDenied(f"with a one-off task, the scope {scope.Name} would use {excess}")
