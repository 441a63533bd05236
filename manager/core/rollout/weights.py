"""Weights of tasks that give each side of a rollout its share of new connections."""

from __future__ import annotations

from typing import Final

_MAX_SLOTS: Final = 5100
"""The limit for the sum of a service's weights: nodes keep one slot per unit of weight."""
_TOLERANCE: Final = 0.002


def side_weights(share: int, canaries: int, stables: int) -> tuple[int, int]:
    """Return the weights of a canary and of a stable task, as small as the share permits.

    `share` is the canaries' total in percent. It is met within 0.2 percentage points, or as well as
    the number of slots permits. A side without traffic has weight 0; a single side gets all.
    """
    if not canaries or share <= 0:
        return 0, 1
    if not stables or share >= 100:
        return 1, 0
    target = share / 100
    best, best_error = (1, 1), 2.0
    for canary in range(1, _MAX_SLOTS):
        stable = max(round(canary * canaries * (1 - target) / (target * stables)), 1)
        total = canary * canaries + stable * stables
        if total > _MAX_SLOTS and best_error < 1:
            break
        error = abs(canary * canaries / total - target)
        if error < best_error:
            best, best_error = (canary, stable), error
        if error <= _TOLERANCE:
            break
    return best
