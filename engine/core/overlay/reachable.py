"""Remove the targets on unreachable nodes from a service.

All load balancing on a node reads services through this filter: virtual addresses, published
ports, the HTTP gateway and DNS.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Final, TypeAlias

from msgspec.structs import replace

from skep.api.types.overlay import Member, OverlayService

# The same rounding tolerance and total weight limit that the managers use for canary weights.
_TOLERANCE: Final = 0.002
_MAX_TOTAL_WEIGHT: Final = 5100

_Side: TypeAlias = tuple[bool, int]  # a side of a rollout: (is canary, weight per target)


def filter_targets(
    service: OverlayService,
    members: Mapping[str, Member],
    unreachable: Collection[str],
    canaries: Collection[str] = (),
) -> OverlayService:
    """Return the service without its targets at the `unreachable` node addresses.

    The service is returned unchanged if all targets are reachable. It also fails open if no target
    with a nonzero weight would remain, because the probes may be wrong. The stable and canary sides
    of a rollout each keep their share of the traffic while they have a target.
    """
    if not unreachable:
        return service
    kept = {
        id_: weight
        for id_, weight in service.targets.items()
        if id_ not in members or members[id_].node_address not in unreachable
    }
    if len(kept) == len(service.targets) or not any(kept.values()):
        return service
    if service.http is not None and service.http.split is not None:
        canaries = frozenset(service.http.split.canaries)
    sides = {id_: (id_ in canaries, weight) for id_, weight in service.targets.items() if weight}
    weights = _compute_weights(
        Counter(sides.values()), Counter(side for id_, side in sides.items() if id_ in kept)
    )
    return replace(service, targets={id_: weights[sides[id_]] if kept[id_] else 0 for id_ in kept})


def _compute_weights(before: Mapping[_Side, int], after: Mapping[_Side, int]) -> dict[_Side, int]:
    """Return the smallest weights that preserve each side's traffic share.

    `before` and `after` count each side's targets before and after filtering.
    """
    totals = {side: side[1] * before[side] for side in after}
    shares = {side: total / sum(totals.values()) for side, total in totals.items()}
    smallest = min(shares[side] / count for side, count in after.items())
    best: dict[_Side, int] = {}
    for scale in range(1, _MAX_TOTAL_WEIGHT):
        weights = {side: round(scale * shares[side] / after[side] / smallest) for side in after}
        total = sum(weights[side] * count for side, count in after.items())
        if best and total > _MAX_TOTAL_WEIGHT:
            break
        best = weights
        errors = (abs(weights[side] * after[side] / total - shares[side]) for side in after)
        if max(errors) <= _TOLERANCE:
            break
    return best
