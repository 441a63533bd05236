"""Compare the errors and the latency of a rollout's two sides, batch by batch.

If the sides are equally good, a bad request is the canary's with the probability of its measured
share in the batch. A least effect enters as bad requests that the stable side is assumed to have.
At 100 %, the canary is compared with the stable side's earlier requests, with a wider margin.
"""

from __future__ import annotations

from math import inf, sqrt
from typing import Final

from api.types.gateway import RequestCount
from manager.core.rollout.results import CheckResult, CheckState
from manager.gateway.core.criteria import ERRORS, LATENCY
from manager.gateway.core.evidence import THRESHOLD, Evidence
from manager.gateway.core.histogram import (
    count_answers,
    count_slower,
    quantile_bound_ms,
    quantile_ms,
)

_NONE: Final = RequestCount()
_MIN_ERRORS: Final = 5
_ERROR_MARGIN: Final = 0.001
# One user's requests all go to the same side, and so do the errors that this user causes.
_STICKY_ERROR_MARGIN: Final = 0.05
_STICKY_MAX_GAIN: Final = 1.0
_EARLIER_ERROR_MARGIN: Final = 0.1
_DEVIATIONS: Final = 3.0

_QUANTILES: Final = (0.5, 0.95)
_SLOW_FACTOR: Final = 2
_SLOW_EXTRA_MS: Final = 100
_SLOW_MARGIN: Final = 0.05
# With batches of a second, only slowness that lasts for a quarter of a minute is conclusive.
_SLOW_MAX_GAIN: Final = 0.5
_MIN_EARLIER_ANSWERS: Final = 20


class ErrorComparison:
    """Tests whether a larger part of the canary's requests fails.

    Abandoned requests count as failed here, since a version that hangs gives no error at all.
    """

    def __init__(self, *, is_sticky: bool) -> None:
        self._margin = _STICKY_ERROR_MARGIN if is_sticky else _ERROR_MARGIN
        self._beside = Evidence(_STICKY_MAX_GAIN if is_sticky else inf)
        self._alone = Evidence()
        self._canary = self._stable = self._earlier = _NONE

    @property
    def is_failing(self) -> bool:
        """Whether the canary is worse."""
        is_conclusive = self._beside.is_conclusive or self._alone.is_conclusive
        return is_conclusive and self._canary.errors >= _MIN_ERRORS

    def add(self, canary: RequestCount, stable: RequestCount) -> None:
        """Add a batch in which both sides have requests."""
        canary, stable = _with_abandoned(canary), _with_abandoned(stable)
        errors = canary.errors + stable.errors + self._margin * stable.requests
        self._beside.add(
            canary.errors, errors, canary.requests / (canary.requests + stable.requests)
        )
        self._canary += RequestCount(canary.requests, canary.errors)
        self._stable += RequestCount(stable.requests, stable.errors)
        self._earlier = _NONE

    def add_alone(self, canary: RequestCount, earlier: RequestCount) -> None:
        """Add a batch without stable requests; `earlier` holds all that this side has had."""
        canary, earlier = _with_abandoned(canary), _with_abandoned(earlier)
        if not canary.requests:
            return
        self._alone.add(canary.errors, canary.requests, _tolerated_error_ratio(earlier))
        self._canary += RequestCount(canary.requests, canary.errors)
        self._earlier = earlier

    def result(self) -> CheckResult:
        """Return the state and the numbers of the comparison."""
        canary, stable = self._canary, self._earlier if self._earlier.requests else self._stable
        evidence = max(self._beside.value, self._alone.value)
        message = f"{describe_errors(canary)} to the new tasks failed"
        if stable.requests:
            message += f", and {describe_errors(stable)} to the old tasks"
        return CheckResult(
            name=ERRORS,
            state=state_of(is_failing=self.is_failing, has_data=bool(canary.requests)),
            message=message if canary.requests else "no requests to compare yet",
            values={
                "canary_requests": canary.requests,
                "canary_errors": canary.errors,
                "stable_requests": stable.requests,
                "stable_errors": stable.errors,
                **evidence_values(evidence),
            },
        )


def _with_abandoned(count: RequestCount) -> RequestCount:
    return RequestCount(count.requests + count.abandoned, count.errors + count.abandoned)


def _tolerated_error_ratio(earlier: RequestCount) -> float:
    """Return a ratio well above the stable side's; one half if that side had no requests."""
    if not earlier.requests:
        return 0.5
    ratio, spread = earlier.errors / earlier.requests, _DEVIATIONS**2 / earlier.requests
    # The upper end of Wilson's interval.
    upper = (ratio + spread / 2 + sqrt(spread * (ratio * (1 - ratio) + spread / 4))) / (1 + spread)
    return min(upper + _EARLIER_ERROR_MARGIN, (1 + ratio) / 2)


class LatencyComparison:
    """Tests whether the canary is much slower, at the median and at the 95th percentile.

    A stable answer is slow beyond that side's percentile. A canary's answer is slow only if it
    takes twice as long and 100 ms longer, which another or a busier node rarely explains.
    """

    def __init__(self) -> None:
        self._beside = {quantile: Evidence(_SLOW_MAX_GAIN) for quantile in _QUANTILES}
        self._alone = Evidence(_SLOW_MAX_GAIN)
        self._canary = self._stable = _NONE

    @property
    def is_failing(self) -> bool:
        """Whether the canary is worse."""
        return any(test.is_conclusive for test in (*self._beside.values(), self._alone))

    def add(self, canary: RequestCount, stable: RequestCount) -> None:
        """Add a batch in which both sides have answers."""
        answers, stable_answers = count_answers(canary), count_answers(stable)
        # The limits come from earlier batches: the test is valid only if they are set beforehand.
        for quantile, evidence in self._beside.items() if self._stable.requests else ():
            limit_ms = quantile_bound_ms(self._stable, quantile)
            slow = count_slower(canary, _much_slower_ms(limit_ms))
            stable_slow = count_slower(stable, limit_ms) + _SLOW_MARGIN * stable_answers
            evidence.add(slow, slow + stable_slow, answers / (answers + stable_answers))
        self._canary += canary
        self._stable += stable

    def add_alone(self, canary: RequestCount, earlier: RequestCount) -> None:
        """Add a batch at 100 %, where most answers must be slow for the test to fail."""
        if count_answers(earlier) >= _MIN_EARLIER_ANSWERS:
            limit_ms = _much_slower_ms(quantile_bound_ms(earlier, _QUANTILES[-1]))
            self._alone.add(count_slower(canary, limit_ms), count_answers(canary), 0.5)
            self._canary += canary
            self._stable = earlier

    def result(self) -> CheckResult:
        """Return the state and the numbers of the comparison."""
        if not self._canary.requests:
            message = "no answers to compare after the warm-up yet"
            return CheckResult(name=LATENCY, state=CheckState.PENDING, message=message)
        values = {
            f"{side}_p{quantile * 100:g}_ms": quantile_ms(count, quantile) or 0.0
            for side, count in (("canary", self._canary), ("stable", self._stable))
            for quantile in _QUANTILES
        }
        evidence = max(test.value for test in (*self._beside.values(), self._alone))
        return CheckResult(
            name=LATENCY,
            state=state_of(is_failing=self.is_failing, has_data=True),
            message=(
                "the new tasks answer in {canary_p50_ms:g} ms (p95: {canary_p95_ms:g} ms), "
                "the old tasks in {stable_p50_ms:g} ms (p95: {stable_p95_ms:g} ms)"
            ).format_map(values),
            values=values | evidence_values(evidence),
        )


def _much_slower_ms(latency_ms: int) -> int:
    return max(_SLOW_FACTOR * latency_ms, latency_ms + _SLOW_EXTRA_MS)


def describe_errors(count: RequestCount) -> str:
    """Return failed and all requests in words, such as `3 of 200 requests (1.5 %)`."""
    percent = 100 * count.errors / max(count.requests, 1)
    return f"{count.errors} of {count.requests} requests ({percent:.3g} %)"


def state_of(*, is_failing: bool, has_data: bool) -> CheckState:
    """Return the state of a check."""
    if is_failing:
        return CheckState.FAILING
    return CheckState.PASSING if has_data else CheckState.PENDING


def evidence_values(evidence: float) -> dict[str, float]:
    """Return a test's evidence as a part of the amount at which it fails."""
    return {"evidence": round(min(evidence / THRESHOLD, 1.0), 4)}
