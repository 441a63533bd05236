"""Canary analysis: compare the error rate and latency of the canary and the stable tasks.

Requests arrive in batches. Under the null hypothesis that the canary and the stable tasks perform
equally well, the probability that a failed or slow request belongs to the canary equals the
canary's fraction of the batch. A minimum effect size is modelled by adding assumed failures (a
margin) to the stable count. At a canary weight of 100 %, the canary is compared with earlier
requests to the stable tasks (the baseline), with a wider margin.

Each comparison is a sequential test (`EValue`). A `*_MAX_GAIN` constant limits how much a single
batch can contribute to its test.
"""

from __future__ import annotations

from math import sqrt
from typing import Final

from manager.rollouts.analysis.core.evidence import THRESHOLD, EValue
from manager.rollouts.analysis.core.histogram import (
    count_responses,
    count_slower,
    quantile_bound_ms,
    quantile_ms,
)
from manager.rollouts.analysis.core.pairing import Hits, PairedBatch, PairedTest
from manager.rollouts.analysis.core.results import CheckResult, CheckState
from skep.api.labels.table.rollout_requests import ERRORS, LATENCY
from skep.api.types.networking.gateway import RequestCount

_ZERO_COUNT: Final = RequestCount()
_MIN_ERRORS: Final = 5
_ERROR_MARGIN: Final = 0.001
STICKY_ERROR_MARGIN: Final = 0.05
BASELINE_ERROR_MARGIN: Final = 0.1
_Z_SCORE: Final = 3.0

_QUANTILES: Final = (0.5, 0.95)
_SLOW_FACTOR: Final = 2
_SLOW_EXTRA_MS: Final = 100
_SLOW_MARGIN: Final = 0.05
# With one batch per second, a slowdown must last about 15 s to be conclusive.
_SLOW_MAX_GAIN: Final = 0.5
_MIN_BASELINE_RESPONSES: Final = 20


class ErrorComparison:
    """Tests whether the canary's error rate is higher than that of the stable tasks.

    Requests abandoned by the client count as errors, since a version that hangs returns no error.
    """

    def __init__(self) -> None:
        self._paired_test = PairedTest(_ERROR_MARGIN, STICKY_ERROR_MARGIN)
        self._baseline_test = EValue()
        self._canary = self._stable = self._baseline = _ZERO_COUNT

    @property
    def is_failing(self) -> bool:
        """Whether the canary's error rate is significantly higher."""
        is_conclusive = self._paired_test.is_conclusive or self._baseline_test.is_conclusive
        return is_conclusive and self._canary.errors >= _MIN_ERRORS

    def add(self, batch: PairedBatch) -> None:
        """Add a batch that has both canary and stable requests."""
        canary, stable = map(count_abandoned_as_errors, (batch.canary, batch.stable))
        self._paired_test.add(
            batch, Hits(canary.errors, canary.requests), Hits(stable.errors, stable.requests)
        )
        self._canary += RequestCount(canary.requests, canary.errors)
        self._stable += RequestCount(stable.requests, stable.errors)
        self._baseline = _ZERO_COUNT

    def add_canary_only(self, canary: RequestCount, baseline: RequestCount) -> None:
        """Add a batch without stable requests. `baseline` counts all earlier stable requests."""
        canary, baseline = count_abandoned_as_errors(canary), count_abandoned_as_errors(baseline)
        if not canary.requests:
            return
        self._baseline_test.add(canary.errors, canary.requests, _compute_max_error_ratio(baseline))
        self._canary += RequestCount(canary.requests, canary.errors)
        self._baseline = baseline

    def result(self) -> CheckResult:
        """Return the state and the metrics of the comparison."""
        canary, stable = self._canary, self._baseline if self._baseline.requests else self._stable
        evidence = max(self._paired_test.value, self._baseline_test.value)
        message = f"{describe_errors(canary)} to the new tasks failed"
        if stable.requests:
            message += f", and {describe_errors(stable)} to the old tasks"
        return CheckResult(
            name=ERRORS,
            state=to_check_state(is_failing=self.is_failing, has_data=bool(canary.requests)),
            message=message if canary.requests else "no requests to compare yet",
            values={
                "canary_requests": canary.requests,
                "canary_errors": canary.errors,
                "stable_requests": stable.requests,
                "stable_errors": stable.errors,
                **to_evidence_values(evidence),
            },
        )


def count_abandoned_as_errors(count: RequestCount) -> RequestCount:
    """Return a count in which each abandoned request is a failed request."""
    return RequestCount(count.requests + count.abandoned, count.errors + count.abandoned)


def _compute_max_error_ratio(baseline: RequestCount) -> float:
    """Return the highest error ratio that the canary may have, given the baseline.

    The result is well above the baseline's own ratio, or 0.5 if the baseline is empty.
    """
    if not baseline.requests:
        return 0.5
    ratio, z2_over_n = baseline.errors / baseline.requests, _Z_SCORE**2 / baseline.requests
    # The upper bound of the Wilson score interval.
    half_width = sqrt(z2_over_n * (ratio * (1 - ratio) + z2_over_n / 4))
    upper = (ratio + z2_over_n / 2 + half_width) / (1 + z2_over_n)
    return min(upper + BASELINE_ERROR_MARGIN, (1 + ratio) / 2)


class LatencyComparison:
    """Tests whether the canary is much slower, at the median and at the 95th percentile.

    A stable response counts as slow if it exceeds the stable percentile. A canary response counts
    as slow only if it takes both twice as long and 100 ms longer, which tolerates slower nodes.
    """

    def __init__(self) -> None:
        self._paired_tests = {quantile: EValue(_SLOW_MAX_GAIN) for quantile in _QUANTILES}
        self._baseline_test = EValue(_SLOW_MAX_GAIN)
        self._canary = self._stable = _ZERO_COUNT

    @property
    def is_failing(self) -> bool:
        """Whether the canary is significantly slower."""
        return any(
            test.is_conclusive for test in (*self._paired_tests.values(), self._baseline_test)
        )

    def add(self, canary: RequestCount, stable: RequestCount) -> None:
        """Add a batch that has both canary and stable responses."""
        responses, stable_responses = count_responses(canary), count_responses(stable)
        # Thresholds come from earlier batches: the test is valid only if they are fixed in advance.
        for quantile, test in self._paired_tests.items() if self._stable.requests else ():
            limit_ms = quantile_bound_ms(self._stable, quantile)
            slow = count_slower(canary, compute_slow_threshold_ms(limit_ms))
            stable_slow = count_slower(stable, limit_ms) + _SLOW_MARGIN * stable_responses
            test.add(slow, slow + stable_slow, responses / (responses + stable_responses))
        self._canary += canary
        self._stable += stable

    def add_canary_only(self, canary: RequestCount, baseline: RequestCount) -> None:
        """Add a batch without stable requests. The test fails only if most responses are slow."""
        if count_responses(baseline) >= _MIN_BASELINE_RESPONSES:
            limit_ms = compute_slow_threshold_ms(quantile_bound_ms(baseline, _QUANTILES[-1]))
            self._baseline_test.add(count_slower(canary, limit_ms), count_responses(canary), 0.5)
            self._canary += canary
            self._stable = baseline

    def result(self) -> CheckResult:
        """Return the state and the metrics of the comparison."""
        if not self._canary.requests:
            message = "no responses to compare after the warm-up yet"
            return CheckResult(name=LATENCY, state=CheckState.PENDING, message=message)
        values = {
            f"{group}_p{quantile * 100:g}_ms": quantile_ms(count, quantile) or 0.0
            for group, count in (("canary", self._canary), ("stable", self._stable))
            for quantile in _QUANTILES
        }
        evidence = max(test.value for test in (*self._paired_tests.values(), self._baseline_test))
        return CheckResult(
            name=LATENCY,
            state=to_check_state(is_failing=self.is_failing, has_data=True),
            message=(
                "the new tasks answer in {canary_p50_ms:g} ms (p95: {canary_p95_ms:g} ms), "
                "the old tasks in {stable_p50_ms:g} ms (p95: {stable_p95_ms:g} ms)"
            ).format_map(values),
            values=values | to_evidence_values(evidence),
        )


def compute_slow_threshold_ms(latency_ms: int) -> int:
    """Return the latency above which a response is much slower than `latency_ms`."""
    return max(_SLOW_FACTOR * latency_ms, latency_ms + _SLOW_EXTRA_MS)


def describe_errors(count: RequestCount) -> str:
    """Format an error count, such as `3 of 200 requests (1.5 %)`."""
    percent = 100 * count.errors / max(count.requests, 1)
    return f"{count.errors} of {count.requests} requests ({percent:.3g} %)"


def to_check_state(*, is_failing: bool, has_data: bool) -> CheckState:
    """Return the state of a check."""
    if is_failing:
        return CheckState.FAILING
    return CheckState.PASSING if has_data else CheckState.PENDING


def to_evidence_values(evidence: float) -> dict[str, float]:
    """Return a test's evidence as a fraction of the failure threshold."""
    return {"evidence": round(min(evidence / THRESHOLD, 1.0), 4)}
