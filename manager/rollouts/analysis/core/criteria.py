"""The success criteria of canary analysis: `skep.rollout.max-errors`, `max-latency`, etc."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from skep.api.labels.table.rollouts import (
    ROLLOUT_COMPARE,
    ROLLOUT_MAX_ERRORS,
    ROLLOUT_MAX_LATENCY,
    ROLLOUT_MIN_REQUESTS,
    ROLLOUT_WARM_UP,
    LatencyLimit,
)


class Criteria(Struct, frozen=True, kw_only=True):
    """The parsed labels.

    compared: the metrics on which the canary is compared with the stable tasks.
    warm_up_ns: how long latencies are ignored at the start of each step.
    """

    compared: frozenset[str] = ROLLOUT_COMPARE.default_value
    max_error_percent: float | None = None
    latency_limits: tuple[LatencyLimit, ...] = ()
    min_requests: int = ROLLOUT_MIN_REQUESTS.default_value
    warm_up_ns: int = ROLLOUT_WARM_UP.default_value


def read_criteria(labels: Mapping[str, str]) -> Criteria:
    """Return a stored service's criteria."""
    return Criteria(
        compared=ROLLOUT_COMPARE.read(labels),
        max_error_percent=ROLLOUT_MAX_ERRORS.read(labels),
        latency_limits=ROLLOUT_MAX_LATENCY.read(labels),
        min_requests=ROLLOUT_MIN_REQUESTS.read(labels),
        warm_up_ns=ROLLOUT_WARM_UP.read(labels),
    )
