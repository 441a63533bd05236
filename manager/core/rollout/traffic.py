"""Traffic weights and names of the two sides during a rollout."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from manager.core.objects.rollout import Rollout
from manager.core.objects.service import Service
from manager.core.objects.task import Task
from manager.core.rollout.changes import active_rollout, split_sides
from manager.core.rollout.weights import side_weights
from manager.core.store.query import View

_SEPARATOR: Final = "+"
_FULL_SHARE: Final = 100
_CANARY, _STABLE = "new", "old"


def compute_target_weights(
    view: View, service: Service, targets: Collection[Task]
) -> Mapping[str, int]:
    """Return the weights of a service's targets by id, 1 without a rollout."""
    rollout = active_rollout(view, service.id)
    if rollout is None:
        return {task.id: 1 for task in targets}
    new = {task.id for task in split_sides(view, service)[0]}
    canaries = sum(task.id in new for task in targets)
    stables = len(targets) - canaries
    new_weight, old_weight = side_weights(share_in_effect(rollout, stables), canaries, stables)
    return {task.id: new_weight if task.id in new else old_weight for task in targets}


def share_in_effect(rollout: Rollout, stables: int) -> int:
    """Return the new side's share: 100 once it has replaced a global service's only task."""
    return _FULL_SHARE if rollout.is_single_node and not stables else rollout.share


def side_ids(service_id: str) -> tuple[str, str]:
    """Return the ids that represent a service's two sides on a network."""
    return f"{service_id}{_SEPARATOR}{_CANARY}", f"{service_id}{_SEPARATOR}{_STABLE}"


def split_id(endpoint_id: str) -> tuple[str, str]:
    """Return a service's id, and its side: "" for the whole service."""
    service_id, _, side = endpoint_id.partition(_SEPARATOR)
    return service_id, side


def side_name_and_tasks(view: View, service: Service, side: str) -> tuple[str, list[Task]]:
    """Return a side's name and tasks; "" and [] without a rollout."""
    rollout = active_rollout(view, service.id)
    if rollout is None:
        return "", []
    canary_tasks, stable_tasks = split_sides(view, service)
    return (
        f"{service.spec.Name}-{_side_suffix(rollout, side)}",
        canary_tasks if side == _CANARY else stable_tasks,
    )


def _side_suffix(rollout: Rollout, side: str) -> str:
    if side == _STABLE:
        return "stable"
    return "preview" if rollout.is_blue_green else "canary"
