"""Convert a rollout's canary weight (its *share*, in percent) into integer weights per task."""

from __future__ import annotations

from typing import Final

_MAX_TOTAL_WEIGHT: Final = 5100
"""The limit for the sum of a service's weights: each unit is an entry in a node's backend table."""
_MAX_MEAN_WEIGHT: Final = 5
"""The limit for each task, where that allows a larger sum."""
_TOLERANCE: Final = 0.002


def compute_side_weights(share: int, canary_count: int, stable_count: int) -> tuple[int, int]:
    """Return the smallest weights of a canary task and a stable task that yield `share`.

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
