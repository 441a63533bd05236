"""Canary analysis: detect a canary that looks clearly worse before a test has proven it.

A sequential test needs many requests to fail a canary, and a quiet site's step may end first. The
rules here compare the step's plain ratios. They never fail a rollout. They mark a check as
*undecided*, which extends the step until its test fails or the ratio recovers.

With `is_baseline`, the stable tasks have no traffic now, so `stable` holds their earlier counts.
"""

from __future__ import annotations

from typing import Final

from manager.rollouts.analysis.core.comparison import (
    BASELINE_ERROR_MARGIN,
    STICKY_ERROR_MARGIN,
    compute_slow_threshold_ms,
    count_abandoned_as_errors,
)
from manager.rollouts.analysis.core.histogram import (
    count_responses,
    count_slower,
    quantile_bound_ms,
)
from manager.rollouts.analysis.core.statuses import MARGINS, STICKY_MARGIN
from skep.api.types.networking.gateway import RequestCount, StatusClass

MIN_RESPONSES: Final = 5
"""The smallest sample that describes the latency or the statuses of a side."""

_MARGIN: Final = 0.02
_STATUS_MARGIN: Final = 0.1
_MAJORITY: Final = 0.5
_MIN_HITS: Final = 4
_MIN_HITS_OF_MAJORITY: Final = 3
# For each quantile of the stable tasks, the fraction of canary responses that may be much slower.
_MAX_SLOW_RATIOS: Final = {0.5: 0.75, 0.95: 0.15}


def is_far_above(hits: int, trials: int, expected: float, margin: float = _MARGIN) -> bool:
    """Return whether a ratio exceeds twice the expected ratio by `margin`.

    A high ratio cannot double, so half the way to 100 % suffices.
    """
    return _exceeds(hits, trials, min(2 * expected, (1 + expected) / 2) + margin)


def has_more_errors(
    canary: RequestCount, stable: RequestCount, *, is_sticky: bool, is_baseline: bool
) -> bool:
    """Return whether the canary fails far more of its requests."""
    canary, stable = count_abandoned_as_errors(canary), count_abandoned_as_errors(stable)
    if not stable.requests:
        return _exceeds(canary.errors, canary.requests, _MAJORITY)
    paired_margin = STICKY_ERROR_MARGIN if is_sticky else _MARGIN
    margin = BASELINE_ERROR_MARGIN if is_baseline else paired_margin
    return is_far_above(canary.errors, canary.requests, stable.errors / stable.requests, margin)


def has_worse_statuses(
    canary: RequestCount, stable: RequestCount, *, is_sticky: bool, is_baseline: bool
) -> bool:
    """Return whether the canary redirects or refuses far more of its requests."""
    responses, stable_responses = sum(canary.statuses), sum(stable.statuses)
    if stable_responses < MIN_RESPONSES:
        return False
    if is_baseline:  # a scanner now reaches only the canary, so a higher ratio means nothing
        return (
            not canary.count_status(StatusClass.SUCCESS)
            and _exceeds(sum(map(canary.count_status, MARGINS)), responses, _MAJORITY)
            and stable.count_status(StatusClass.SUCCESS) > _MAJORITY * stable_responses
        )
    margin = STICKY_MARGIN if is_sticky else _STATUS_MARGIN
    expected = {kind: stable.count_status(kind) / stable_responses for kind in MARGINS}
    return any(
        is_far_above(canary.count_status(kind), responses, ratio, margin)
        for kind, ratio in expected.items()
    )


def is_slower(canary: RequestCount, stable: RequestCount, *, is_baseline: bool) -> bool:
    """Return whether many of the canary's responses take twice as long, and 100 ms longer."""
    return count_responses(stable) >= MIN_RESPONSES and any(
        _exceeds(
            count_slower(canary, compute_slow_threshold_ms(quantile_bound_ms(stable, quantile))),
            count_responses(canary),
            max(ratio, _MAJORITY) if is_baseline else ratio,
        )
        for quantile, ratio in _MAX_SLOW_RATIOS.items()
    )


def _exceeds(hits: int, trials: int, ratio: float) -> bool:
    """Compare without the first hit, and ignore the few hits that a good release may have."""
    min_hits = _MIN_HITS_OF_MAJORITY if hits > _MAJORITY * trials else _MIN_HITS
    return hits >= min_hits and hits - 1 > ratio * trials
