"""Split traffic between a rollout's canary and stable tasks (its *sides*): weights and DNS names.

`dispatcher/core/network_members.py` passes the weights on to the nodes' load balancers.

HTTP requests are routed by canary weight (`share`, a percentage), or by a header or cookie.
A page's assets follow the page, and sticky sessions keep each user on the same version.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from manager.rollouts.core.changes import split_canary_and_stable
from manager.rollouts.core.machine import needs_smoke_test
from manager.state.core.query import View
from manager.state.objects.rollout import FULL_SHARE, Rollout
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.rollouts import active_rollout, is_kept_for_inspection
from skep.api.behavior_changes.v0_6 import DRAINED_SWITCHES
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.rollout_requests import (
    ROLLOUT_COOKIE,
    ROLLOUT_HEADER,
    ROLLOUT_STICKY,
    STICKY_COOKIE,
)
from skep.api.types.networking.gateway import Split
from skep.api.types.networking.overlay import canary_side_id
from skep.process.times import SECOND_NS

_SEPARATOR: Final = "+"
_STABLE: Final = "old"  # the suffix of the stable side's id, which is sent to the nodes
_MAX_TOTAL_WEIGHT: Final = 5100
"""The limit for the sum of a service's weights: each unit is an entry in a node's backend table."""
_MAX_MEAN_WEIGHT: Final = 5
"""Large services may exceed `_MAX_TOTAL_WEIGHT`, up to this mean weight per task."""
_TOLERANCE: Final = 0.002
_MIN_DRAIN_S: Final = 30  # as long as the gateway waits for a stopping task's requests
_MAX_DRAIN_S: Final = 2**32 - 1  # the range of the message's field


def compute_target_weights(
    view: View, service: Service, targets: Collection[Task]
) -> Mapping[str, int]:
    """Return the weight of each load balancer target, by task id; 1 if no rollout is active."""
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


def compute_drain_s(view: View, service: Service) -> int:
    """Return how long open connections may stay with the tasks that have lost their traffic.

    Only a switch to the new tasks drains. Clients must leave a failed version at once.
    """
    rollout = active_rollout(view, service.id)
    if rollout is None or rollout.share < FULL_SHARE or is_change_disabled(view, DRAINED_SWITCHES):
        return 0
    container = service.spec.TaskTemplate.ContainerSpec
    grace_ns = (container.StopGracePeriod if container else None) or 0
    return min(max(grace_ns // SECOND_NS, _MIN_DRAIN_S), _MAX_DRAIN_S)


def effective_share(rollout: Rollout, stable_count: int) -> int:
    """Return the effective canary weight in percent.

    It is 100 once the canary has replaced the only task of a global service.
    """
    return FULL_SHARE if rollout.is_single_node and not stable_count else rollout.share


def side_ids(service_id: str) -> tuple[str, str]:
    """Return the ids under which a service's canary and stable sides are sent to nodes."""
    return canary_side_id(service_id), f"{service_id}{_SEPARATOR}{_STABLE}"


def split_side_id(endpoint_id: str) -> tuple[str, str]:
    """Split an id from `side_ids` into service id and side ("" for an ordinary service id)."""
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
    if side == _STABLE:
        return f"{service.spec.Name}-stable", stable_tasks
    return f"{service.spec.Name}-{'preview' if rollout.is_blue_green else 'canary'}", canary_tasks


def compute_side_weights(share: int, canary_count: int, stable_count: int) -> tuple[int, int]:
    """Return the smallest (canary, stable) task weights that give the canary `share` percent.

    The result is within 0.2 percentage points, or as close as the limits allow. Tasks without
    traffic have weight 0. If only canary or only stable tasks exist, they get all traffic.
    """
    if not canary_count or share <= 0:
        return 0, 1
    if not stable_count or share >= 100:
        return 1, 0
    target = share / 100
    max_total = max(_MAX_TOTAL_WEIGHT, _MAX_MEAN_WEIGHT * (canary_count + stable_count))
    best, best_error = (1, 1), 2.0
    for canary_weight in range(1, _MAX_TOTAL_WEIGHT):
        stable_weight = max(
            round(canary_weight * canary_count * (1 - target) / (target * stable_count)), 1
        )
        total = canary_weight * canary_count + stable_weight * stable_count
        if total > max_total and best_error < 1:
            break
        error = abs(canary_weight * canary_count / total - target)
        if error < best_error:
            best, best_error = (canary_weight, stable_weight), error
        if error <= _TOLERANCE:
            break
    return best


def current_period(rollout: Rollout) -> str:
    """Return the current period: the key under which the nodes count the rollout's requests.

    A new period starts whenever the canary weight changes or the rollout is resumed.
    """
    return f"{rollout.canary}-{rollout.share}-{rollout.attempt_started_ns:x}"


def is_period_of(rollout: Rollout, period: str) -> bool:
    """Return whether a period belongs to this rollout, rather than to an earlier one."""
    return period.startswith(f"{rollout.canary}-")


def build_split(rollout: Rollout, labels: Mapping[str, str], canaries: Collection[str]) -> Split:
    """Return the traffic split of an active rollout; `canaries` are the canary task ids."""
    try:
        header, cookie, sticky = (
            label.parse_text(labels[label.name]) if label.is_set(labels) else None
            for label in (ROLLOUT_HEADER, ROLLOUT_COOKIE, ROLLOUT_STICKY)
        )
    except InvalidSpec:  # older releases did not validate the labels
        header = cookie = sticky = None
    # No request is routed to a version that has failed, or has not passed its smoke test.
    is_matching_disabled = is_kept_for_inspection(rollout) or needs_smoke_test(rollout)
    return Split(
        period=current_period(rollout),
        share=rollout.share,
        canaries=tuple(sorted(canaries)),
        matches=() if is_matching_disabled else tuple(filter(None, (header, cookie))),
        sticky=sticky,
        sets_sticky_cookie=sticky == STICKY_COOKIE,
        salt=f"{rollout.id[:8]}{rollout.canary}",
    )
