"""Canary analysis: judge one rollout by the requests that the nodes' gateways count."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from api.types.gateway import SideCount
from manager.core.objects.rollout import Rollout
from manager.core.rollout.machine import Verdict
from manager.core.rollout.results import CheckResult, CheckState
from manager.gateway.core.comparison import ErrorComparison, LatencyComparison
from manager.gateway.core.criteria import ERRORS, LATENCY, criteria_of
from manager.gateway.core.histogram import count_responses
from manager.gateway.core.limits import RequestLimit, build_limits
from manager.gateway.core.split import is_period_of, is_sticky, period_of
from manager.gateway.core.tally import RequestBatch, RequestTally

_FULL_SHARE: Final = 100
_LATENCY_BATCH_NS: Final = 10**9


class RequestJudge:
    """The tests of one rollout. Call `sync` with its current state before any other method.

    Only requests of the current period are judged, so a failure that a user has resumed from does
    not count again. A new leader starts with the counts of that period.
    """

    def __init__(self, rollout: Rollout, labels: Mapping[str, str]) -> None:
        self.tally = RequestTally()
        self.rollout = rollout
        self._labels = labels
        self._criteria = criteria_of(labels)
        self._first_request_ns: int | None = None
        self._start_comparisons()
        self._start_period()

    def sync(self, rollout: Rollout, labels: Mapping[str, str]) -> None:
        """Adopt the rollout's current state, and its service's current labels."""
        before, self.rollout = self.rollout, rollout
        if labels != self._labels:
            self._relabel(labels)
        is_resumed = rollout.attempt_started_ns != before.attempt_started_ns
        if self._failures():
            if not is_resumed:
                return  # the metrics of the failure stay for inspection
            self._start_comparisons()
        if period_of(rollout) != period_of(before) or is_resumed:
            self._start_period()

    def add(self, node_id: str, instance: str, counts: Iterable[SideCount], now_ns: int) -> None:
        """Record a node's cumulative counts for the service."""
        own = [entry for entry in counts if is_period_of(self.rollout, entry.period)]
        batch = self.tally.add(node_id, instance, own).get(period_of(self.rollout))
        if batch is None or self._failures():
            return
        canary = batch.canary + batch.chosen_canary
        if canary.requests and self._first_request_ns is None:
            self._first_request_ns = now_ns
        first_ns = self._first_request_ns
        is_warm = first_ns is not None and now_ns >= first_ns + self._criteria.warm_up_ns
        for limit in self._limits:
            if is_warm or not limit.latency_ms:
                limit.add(canary)
        self._compare_errors(node_id, batch)
        if is_warm:
            self._compare_latency(batch, now_ns)

    def failure(self) -> str:
        """Return why the new version has failed; "" if it has not."""
        results = (check.result() for check in self._failures())
        return next((f"{result.name}: {result.message}" for result in results), "")

    def end_step(self) -> Verdict:
        """Return the verdict on a step whose time is over."""
        if not self.failure() and self._count_requests() < self._min_requests():
            return Verdict(inconclusive=f"{self._min_requests()} requests to the new tasks")
        # With sticky users or a large share, a node may never see requests to the old tasks.
        while self._error_batches:
            _, unmatched = self._error_batches.popitem()
            self._errors.add_canary_only(unmatched.canary, self.tally.total.stable)
        for limit in self._limits:
            limit.end_step()
        return Verdict(failure=self.failure())

    def results(self) -> list[CheckResult]:
        """Return the state and the metrics of each check."""
        results = [check.result() for check in self._checks()]
        if minimum := self._min_requests():
            count = self._count_requests()
            results.append(
                CheckResult(
                    name="min-requests",
                    state=CheckState.PASSING if count >= minimum else CheckState.PENDING,
                    message=f"{count} requests to the new tasks in this step; it needs {minimum}",
                    values={"requests": count, "min_requests": minimum},
                )
            )
        return results

    def _start_comparisons(self) -> None:
        self._errors = ErrorComparison(is_sticky=is_sticky(self._labels))
        self._latency = LatencyComparison()

    def _start_period(self) -> None:
        self._limits = build_limits(self._criteria)
        self._error_batches: dict[str, RequestBatch] = {}
        self._latency_batch = RequestBatch()
        self._latency_due_ns = 0
        self._first_request_ns = None

    def _relabel(self, labels: Mapping[str, str]) -> None:
        """Start a corrected limit or comparison again, and keep the others."""
        compared = self._criteria.compared
        is_changed = is_sticky(labels) != is_sticky(self._labels)
        self._labels, self._criteria = labels, criteria_of(labels)
        if is_changed or compared != self._criteria.compared:
            self._start_comparisons()
        existing = {(old.name, old.percent, old.latency_ms): old for old in self._limits}
        self._limits = [
            existing.get((new.name, new.percent, new.latency_ms), new)
            for new in build_limits(self._criteria)
        ]

    def _compare_errors(self, node_id: str, batch: RequestBatch) -> None:
        """Compare within each node, so that a node's own faults count against both sides."""
        if self._is_canary_only(batch):
            self._errors.add_canary_only(batch.canary, self.tally.total.stable)
            return
        pending = self._error_batches.setdefault(node_id, RequestBatch())
        pending.add(batch)
        if all(side.requests or side.abandoned for side in (pending.canary, pending.stable)):
            self._errors.add(pending.canary, pending.stable)
            del self._error_batches[node_id]

    def _compare_latency(self, batch: RequestBatch, now_ns: int) -> None:
        """Compare all nodes together, so that the number of batches follows the time."""
        pending = self._latency_batch
        pending.add(batch)
        if now_ns < self._latency_due_ns or not count_responses(pending.canary):
            return
        if self._is_canary_only(pending):
            self._latency.add_canary_only(pending.canary, self.tally.total.stable)
        elif count_responses(pending.stable):
            self._latency.add(pending.canary, pending.stable)
        else:
            return
        self._latency_batch, self._latency_due_ns = RequestBatch(), now_ns + _LATENCY_BATCH_NS

    def _is_canary_only(self, batch: RequestBatch) -> bool:
        """Return whether the new tasks get all traffic, as on a global service's only node."""
        is_replaced = self.rollout.is_single_node and not batch.stable.requests
        return is_replaced or self.rollout.share == _FULL_SHARE

    def _checks(self) -> Iterator[ErrorComparison | LatencyComparison | RequestLimit]:
        if ERRORS in self._criteria.compared:
            yield self._errors
        if LATENCY in self._criteria.compared:
            yield self._latency
        yield from self._limits

    def _failures(self) -> list[ErrorComparison | LatencyComparison | RequestLimit]:
        return [check for check in self._checks() if check.is_failing]

    def _min_requests(self) -> int:
        return self._criteria.min_requests if self.rollout.share else 0

    def _count_requests(self) -> int:
        """Return the step's requests to the new tasks that every check has seen."""
        step = self.tally.periods[period_of(self.rollout)]
        chosen = step.chosen_canary.requests if self.rollout.share == _FULL_SHARE else 0
        return min([step.canary.requests + chosen, *(limit.requests for limit in self._limits)])
