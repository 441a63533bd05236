"""The success criteria of canary analysis, and its absolute limits on error rate and latency.

The canary fails as soon as a sequential test (`EValue`) shows that it exceeds a limit. It also
fails at the end of a step if the step's percentage of failed or slow requests is above the limit.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from manager.rollouts.analysis.core.comparison import to_check_state, to_evidence_values
from manager.rollouts.analysis.core.doubts import is_far_above
from manager.rollouts.analysis.core.evidence import EValue
from manager.rollouts.analysis.core.histogram import count_responses, count_slower
from manager.rollouts.analysis.core.results import CheckResult
from skep.api.labels.table.rollout_requests import (
    ROLLOUT_COMPARE,
    ROLLOUT_MAX_ERRORS,
    ROLLOUT_MAX_LATENCY,
    ROLLOUT_MIN_REQUESTS,
    ROLLOUT_WARM_UP,
    LatencyLimit,
)
from skep.api.types.networking.gateway import RequestCount

_PERCENT: Final = 100
_MIN_BAD_REQUESTS: Final = 3


class SuccessCriteria(Struct, frozen=True, kw_only=True):
    """The success criteria of a rollout, parsed from the service's labels.

    compared: the metrics on which the canary is compared with the stable tasks.
    warm_up_ns: how long latencies are ignored at the start of each step.
    """

    compared: frozenset[str] = ROLLOUT_COMPARE.default_value
    max_error_percent: float | None = None
    latency_limits: tuple[LatencyLimit, ...] = ()
    min_requests: int = ROLLOUT_MIN_REQUESTS.default_value
    warm_up_ns: int = ROLLOUT_WARM_UP.default_value


def read_criteria(labels: Mapping[str, str]) -> SuccessCriteria:
    """Return a stored service's criteria."""
    return SuccessCriteria(
        compared=ROLLOUT_COMPARE.read(labels),
        max_error_percent=ROLLOUT_MAX_ERRORS.read(labels),
        latency_limits=ROLLOUT_MAX_LATENCY.read(labels),
        min_requests=ROLLOUT_MIN_REQUESTS.read(labels),
        warm_up_ns=ROLLOUT_WARM_UP.read(labels),
    )


class RequestLimit:
    """A limit on the percentage of bad requests in one rollout step.

    A request is bad if it takes longer than `latency_ms` or, if `latency_ms` is 0, if it fails.
    """

    def __init__(self, name: str, percent: float, latency_ms: int = 0) -> None:
        self.name = name
        self.percent = percent
        self.latency_ms = latency_ms
        self.requests = 0
        self._bad_requests = 0
        self._evidence = EValue()
        self._is_exceeded_at_step_end = False

    @property
    def is_failing(self) -> bool:
        """Whether the limit is exceeded."""
        is_significant = self._evidence.is_conclusive and self._bad_requests >= _MIN_BAD_REQUESTS
        return is_significant or self._is_exceeded_at_step_end

    @property
    def is_far_exceeded(self) -> bool:
        """Whether the step's ratio is far above the limit, however few the requests are."""
        return is_far_above(self._bad_requests, self.requests, self.percent / _PERCENT)

    def add(self, batch: RequestCount) -> None:
        """Add a batch of canary requests."""
        bad_requests, requests = batch.errors, batch.requests
        if self.latency_ms:
            bad_requests, requests = count_slower(batch, self.latency_ms), count_responses(batch)
        self._evidence.add(bad_requests, requests, self.percent / _PERCENT)
        self._bad_requests += bad_requests
        self.requests += requests

    def end_step(self) -> None:
        """Compare the step's observed ratio with the limit, without a significance test."""
        is_exceeded = self._bad_requests * _PERCENT > self.percent * self.requests
        self._is_exceeded_at_step_end = is_exceeded and self._bad_requests >= _MIN_BAD_REQUESTS

    def result(self) -> CheckResult:
        """Return the state and the metrics of the limit."""
        percent = _PERCENT * self._bad_requests / max(self.requests, 1)
        violation = f"took over {self.latency_ms} ms" if self.latency_ms else "failed"
        return CheckResult(
            name=self.name,
            state=to_check_state(is_failing=self.is_failing, has_data=bool(self.requests)),
            message=(
                f"{self._bad_requests} of {self.requests} requests ({percent:.3g} %) "
                f"to the new tasks {violation}: at most {self.percent:g} % may"
            ),
            values={
                "requests": self.requests,
                "percent": round(percent, 4),
                "max_percent": self.percent,
                **to_evidence_values(self._evidence.value),
            },
        )


def build_limits(criteria: SuccessCriteria) -> list[RequestLimit]:
    """Create the limits that the criteria define, with their counters at zero."""
    limits = [
        RequestLimit(
            f"max-latency.p{limit.percentile:g}",
            round(_PERCENT - limit.percentile, 3),
            limit.limit_ms,
        )
        for limit in criteria.latency_limits
    ]
    if criteria.max_error_percent is not None:
        limits.insert(0, RequestLimit("max-errors", criteria.max_error_percent))
    return limits
