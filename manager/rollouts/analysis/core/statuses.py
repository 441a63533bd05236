"""Canary analysis: compare the rates of HTTP status classes other than 5xx.

A version with missing files, broken logins or a redirect loop is faulty, although it returns no
5xx. Each class has its own sequential test, as in `pairing.py`. Invalid requests, such as those
of a vulnerability scanner, reach stable and canary tasks in proportion to their weights, so they do
not bias the comparison.
"""

from __future__ import annotations

from typing import Final

from manager.rollouts.analysis.core.comparison import to_check_state
from manager.rollouts.analysis.core.pairing import Hits, PairedBatch, PairedTest
from manager.rollouts.analysis.core.results import CheckResult
from skep.api.labels.table.rollout_requests import STATUSES
from skep.api.types.networking.gateway import RequestCount, StatusClass
from skep.process.times import SECOND_NS

MARGINS: Final = {
    StatusClass.REDIRECT: 0.05,
    StatusClass.DENIED: 0.01,
    StatusClass.NOT_FOUND: 0.02,
    StatusClass.CLIENT_ERROR: 0.02,
}
"""The tolerated excess rate of each status class in the canary's responses."""
_STATUS_CLASS_NAMES: Final = {
    StatusClass.SUCCESS: "2xx",
    StatusClass.REDIRECT: "3xx",
    StatusClass.DENIED: "401/403",
    StatusClass.NOT_FOUND: "404",
    StatusClass.CLIENT_ERROR: "other 4xx",
    StatusClass.SERVER_ERROR: "5xx",
}
_THRESHOLD: Final = 10_000.0
"""Limits the combined false positive rate of the four tests to 0.04 %."""
_MIN_HITS: Final = 10
STICKY_MARGIN: Final = 0.2
_MIN_BASELINE_RESPONSES: Final = 20
_MIN_OUTAGE_NS: Final = 3 * SECOND_NS


class StatusComparison:
    """Tests whether a status class is more frequent among the canary's responses.

    Nodes before release 0.4.0 report no status classes, so their requests are ignored.
    """

    def __init__(self) -> None:
        self._tests = {
            kind: PairedTest(margin, STICKY_MARGIN, _THRESHOLD) for kind, margin in MARGINS.items()
        }
        self._canary = self._stable = RequestCount()
        self._canary_only_since_ns: int | None = None
        self._is_outage = False

    @property
    def has_data(self) -> bool:
        """Whether any node has reported status classes for the canary."""
        return any(self._canary.statuses)

    @property
    def is_failing(self) -> bool:
        """Whether the canary returns some status class significantly more often."""
        return self._is_outage or bool(self._list_failing_classes())

    def add(self, batch: PairedBatch) -> None:
        """Add a batch that contains both canary and stable requests."""
        canary, stable = batch.canary, batch.stable
        responses, stable_responses = sum(canary.statuses), sum(stable.statuses)
        if not responses or not stable_responses:
            return
        for kind, test in self._tests.items():
            hits, stable_hits = canary.count_status(kind), stable.count_status(kind)
            test.add(batch, Hits(hits, responses), Hits(stable_hits, stable_responses))
        self._canary += RequestCount(statuses=canary.statuses)
        self._stable += RequestCount(statuses=stable.statuses)

    def add_canary_only(self, canary: RequestCount, baseline: RequestCount, now_ns: int) -> None:
        """Add a batch without stable requests. `baseline` counts all earlier stable requests.

        In this case all invalid requests go to the canary, so a higher rate does not indicate a
        regression. The canary fails only if it returns no 2xx response for `_MIN_OUTAGE_NS`,
        whereas most stable responses were 2xx.
        """
        if not any(canary.statuses):
            return
        self._canary += RequestCount(statuses=canary.statuses)
        self._stable = RequestCount(statuses=baseline.statuses)
        if self._canary_only_since_ns is None:
            self._canary_only_since_ns = now_ns
        non_success_count = sum(map(self._canary.count_status, MARGINS))
        responses = sum(baseline.statuses)
        self._is_outage = (
            not self._canary.count_status(StatusClass.SUCCESS)
            and min(non_success_count, responses) >= _MIN_BASELINE_RESPONSES
            and 2 * baseline.count_status(StatusClass.SUCCESS) > responses
            and now_ns >= self._canary_only_since_ns + _MIN_OUTAGE_NS
        )

    def result(self) -> CheckResult:
        """Return the state of the comparison, with the canary and stable counts per class."""
        message = f"the new tasks answer {_format_distribution(self._canary)}"
        if any(self._stable.statuses):
            message += f"; the old tasks {_format_distribution(self._stable)}"
        if failing := self._list_failing_classes():
            message = (
                f"too many {' and '.join(_STATUS_CLASS_NAMES[kind] for kind in failing)}: {message}"
            )
        evidence = max(test.value for test in self._tests.values()) / _THRESHOLD
        values: dict[str, float] = {
            f"{side}_{kind.name.lower()}": count.count_status(kind)
            for side, count in (("canary", self._canary), ("stable", self._stable))
            for kind in StatusClass
        }
        return CheckResult(
            name=STATUSES,
            state=to_check_state(is_failing=self.is_failing, has_data=self.has_data),
            message=message,
            values=values | {"evidence": 1.0 if self._is_outage else round(min(evidence, 1.0), 4)},
        )

    def _list_failing_classes(self) -> list[StatusClass]:
        return [
            kind
            for kind, test in self._tests.items()
            if test.is_conclusive and self._canary.count_status(kind) >= _MIN_HITS
        ]


def _format_distribution(count: RequestCount) -> str:
    """Format the distribution of status classes, such as `2xx (97 %), 404 (3 %)`."""
    total = sum(count.statuses)
    return ", ".join(
        f"{name} ({100 * count.count_status(kind) / total:.3g} %)"
        for kind, name in _STATUS_CLASS_NAMES.items()
        if count.count_status(kind)
    )
