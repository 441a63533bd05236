"""Convert a rollout's canary weight (its *share*, in percent) into integer weights per task."""

from __future__ import annotations

from typing import Final

_MAX_TOTAL_WEIGHT: Final = 5100
"""The limit for the sum of a service's weights: each unit is an entry in a node's backend table."""
_TOLERANCE: Final = 0.002


def side_weights(share: int, canaries: int, stables: int) -> tuple[int, int]:
    """Return the smallest weights of a canary task and a stable task that yield `share`.

    The result is within 0.2 percentage points, or as close as `_MAX_TOTAL_WEIGHT` allows. Tasks
    without traffic have weight 0. If only canary or only stable tasks exist, they get all traffic.
    """
    if not canaries or share <= 0:
        return 0, 1
    if not stables or share >= 100:
        return 1, 0
    target = share / 100
    best, best_error = (1, 1), 2.0
    for canary in range(1, _MAX_TOTAL_WEIGHT):
        stable = max(round(canary * canaries * (1 - target) / (target * stables)), 1)
        total = canary * canaries + stable * stables
        if total > _MAX_TOTAL_WEIGHT and best_error < 1:
            break
        error = abs(canary * canaries / total - target)
        if error < best_error:
            best, best_error = (canary, stable), error
        if error <= _TOLERANCE:
            break
    return best
