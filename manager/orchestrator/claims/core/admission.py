"""Reject a stateful service whose slots could lose their data, or share it with a second writer."""

from __future__ import annotations

from functools import partial

from manager.orchestrator.claims.core.labels import list_slot_volumes
from skep.api.labels.table.autoscale import AUTOSCALING
from skep.api.labels.table.rollouts import ROLLOUT_STRATEGY, Strategy
from skep.api.labels.table.services import STATEFUL
from skep.api.types.services import ServiceSpec, UpdateOrder

_TWO_WRITERS = "would run two tasks on one volume"


def check_stateful_service(spec: ServiceSpec) -> None:
    """Validate a service with the label `skep.stateful`. Errors: InvalidSpec."""
    if STATEFUL.read(spec.Labels) and (
        reason := _find_update_fault(spec) or _find_volume_fault(spec)
    ):
        raise STATEFUL.error(reason)


def _find_update_fault(spec: ServiceSpec) -> str:
    if spec.Mode.Replicated is None:
        return "only a replicated service has slots that can be bound to nodes"
    strategy = ROLLOUT_STRATEGY.parse(spec.Labels)
    if strategy is not Strategy.ROLLING:
        return f"a {strategy} rollout {_TWO_WRITERS}; use rolling updates"
    for noun, config in (("update", spec.UpdateConfig), ("rollback", spec.RollbackConfig)):
        if config is not None and config.Order == UpdateOrder.START_FIRST:
            return f"the {noun} order start-first {_TWO_WRITERS}; use stop-first"
    return ""


def _find_volume_fault(spec: ServiceSpec) -> str:
    list_volumes = partial(list_slot_volumes, spec.TaskTemplate, spec.Name, spec.Labels)
    volumes = list_volumes(slot=1, other="a")
    if not volumes:
        return "the service has no named, writable volume; mount one with type=volume,src=NAME"
    if volumes != list_volumes(slot=1, other="b"):
        return (
            "a volume's name must not change when the task is replaced; use only the placeholders "
            ".Service.Name, .Service.Labels and .Task.Slot"
        )
    if _may_have_several_slots(spec) and volumes == list_volumes(slot=2, other="a"):
        return (
            f"replicas on one node would share the volume {volumes[0]}; give each its own, "
            f"with a name such as {volumes[0]}-{{{{.Task.Slot}}}}"
        )
    return ""


def _may_have_several_slots(spec: ServiceSpec) -> bool:
    replicas = spec.Mode.Replicated.Replicas if spec.Mode.Replicated is not None else None
    return (replicas or 0) > 1 or any(key.startswith(AUTOSCALING.prefix) for key in spec.Labels)
