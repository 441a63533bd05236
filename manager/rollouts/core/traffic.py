"""Split traffic between the canary and stable *sides* of a rollout: weights and DNS names.

`dispatcher/network_members.py` passes the weights on to the nodes' load balancers.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from manager.rollouts.core.changes import split_canary_and_stable
from manager.rollouts.core.weights import compute_side_weights
from manager.state.core.query import View
from manager.state.objects.rollout import FULL_SHARE, Rollout
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.rollouts import active_rollout
from skep.api.types.overlay import canary_side_id

_SEPARATOR: Final = "+"
_CANARY, _STABLE = "new", "old"  # part of the ids that nodes receive


def compute_target_weights(
    view: View, service: Service, targets: Collection[Task]
) -> Mapping[str, int]:
    """Map each target's task id to its load-balancing weight; 1 outside of a rollout."""
    rollout = active_rollout(view, service.id)
    if rollout is None:
        return {task.id: 1 for task in targets}
    canary_tasks, stable_tasks = split_canary_and_stable(view, service, targets)
    canary_ids = {task.id for task in canary_tasks}
    canary_count, stable_count = len(canary_tasks), len(stable_tasks)
    canary_weight, stable_weight = compute_side_weights(
        effective_share(rollout, stable_count), canary_count, stable_count
    )
    return {task.id: canary_weight if task.id in canary_ids else stable_weight for task in targets}


def effective_share(rollout: Rollout, stable_count: int) -> int:
    """Return the effective canary weight in percent.

    It is 100 once the canary has replaced the only task of a global service.
    """
    return FULL_SHARE if rollout.is_single_node and not stable_count else rollout.share


def side_ids(service_id: str) -> tuple[str, str]:
    """Return the ids under which a service's canary and stable sides are sent to nodes."""
    return canary_side_id(service_id), f"{service_id}{_SEPARATOR}{_STABLE}"


def split_side_id(endpoint_id: str) -> tuple[str, str]:
    """Split an id from `side_ids` into service id and side; the side is "" for a plain id."""
    service_id, _, side = endpoint_id.partition(_SEPARATOR)
    return service_id, side


def get_side_name_and_tasks(
    view: View, service: Service, side: str, tasks: Collection[Task]
) -> tuple[str, list[Task]]:
    """Return a side's DNS name and its tasks among `tasks`; ("", []) outside of a rollout."""
    rollout = active_rollout(view, service.id)
    if rollout is None:
        return "", []
    canary_tasks, stable_tasks = split_canary_and_stable(view, service, tasks)
    return (
        f"{service.spec.Name}-{_side_suffix(rollout, side)}",
        canary_tasks if side == _CANARY else stable_tasks,
    )


def _side_suffix(rollout: Rollout, side: str) -> str:
    if side == _STABLE:
        return "stable"
    return "preview" if rollout.is_blue_green else "canary"
