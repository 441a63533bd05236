"""Canary analysis: evaluate one rollout from the request counts that the gateways report.

The analyzer compares the canary (new) tasks with the stable (old) tasks, and enforces absolute
limits. Requests are counted by period: a new period starts whenever the canary weight
(`Rollout.share`) changes or the rollout is resumed. The `matched_*` counts are requests that were
routed by a header, cookie or preview host instead of by weight.

The gateways report cumulative counts, grouped by period and by `Side` (canary or stable).
Each run of a node's proxy has its own id (`instance`), and its counters start at zero.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.rollouts.analysis.core import doubts
from manager.rollouts.analysis.core.comparison import ErrorComparison, LatencyComparison
from manager.rollouts.analysis.core.histogram import compute_increase, count_responses
from manager.rollouts.analysis.core.limits import RequestLimit, build_limits, read_criteria
from manager.rollouts.analysis.core.pairing import PairedBatch, Unit
from manager.rollouts.analysis.core.results import CheckResult, CheckState
from manager.rollouts.analysis.core.statuses import StatusComparison
from manager.rollouts.core.machine import Verdict
from manager.rollouts.core.traffic import current_period, is_period_of
from manager.state.objects.rollout import FULL_SHARE, Rollout
from skep.api.labels.table.rollout_requests import ERRORS, LATENCY, STATUSES, is_sticky
from skep.api.types.networking.gateway import RequestCount, SideRequestCount
from skep.process.times import SECOND_NS

_ZERO_COUNT: Final = RequestCount()
# Previous instances are remembered, so that a late report from before a restart is not recounted.
_MAX_INSTANCES_PER_NODE: Final = 3

# The last reported count, by (period, field of `RolloutRequestCounts`, whether it is of followers).
_ReportedCounts = dict[tuple[str, str, bool], RequestCount]

_LATENCY_BATCH_NS: Final = SECOND_NS

_Check = ErrorComparison | StatusComparison | LatencyComparison | RequestLimit


class RolloutRequestCounts(Struct):
    """Request counts of the canary and the stable tasks.

    `canary` and `stable` count the requests that were routed by weight. `matched_canary` and
    `matched_stable` count the requests that matched a header, cookie or preview host.
    `following_canary` and `following_stable` are the parts of `canary` and `stable` that followed
    an earlier request to its side.
    """

    canary: RequestCount = _ZERO_COUNT
    stable: RequestCount = _ZERO_COUNT
    matched_canary: RequestCount = _ZERO_COUNT
    matched_stable: RequestCount = _ZERO_COUNT
    following_canary: RequestCount = _ZERO_COUNT
    following_stable: RequestCount = _ZERO_COUNT

    def add(self, other: RolloutRequestCounts) -> None:
        """Add the counts of `other` to these counts."""
        for name in self.__struct_fields__:
            count = getattr(other, name)
            if count.requests or count.abandoned:
                setattr(self, name, getattr(self, name) + count)


class RequestCounter:
    """Sums a rollout's request counts, in total and by period, across proxy and node restarts."""

    def __init__(self) -> None:
        self.total = RolloutRequestCounts()
        self.periods: defaultdict[str, RolloutRequestCounts] = defaultdict(RolloutRequestCounts)
        self._reported: defaultdict[str, dict[str, _ReportedCounts]] = defaultdict(dict)

    def add(
        self, node_id: str, instance: str, counts: Iterable[SideRequestCount]
    ) -> dict[str, RolloutRequestCounts]:
        """Record a node's counts; return the increase since its last report, by period."""
        batches = self.take_increase(node_id, instance, counts)
        for period, batch in batches.items():
            self.total.add(batch)
            self.periods[period].add(batch)
        return batches

    def take_increase(
        self, node_id: str, instance: str, counts: Iterable[SideRequestCount]
    ) -> dict[str, RolloutRequestCounts]:
        """As `add`, but leave the sums unchanged."""
        instances = self._reported[node_id]
        reported = instances.setdefault(instance, {})
        if len(instances) > _MAX_INSTANCES_PER_NODE:
            del instances[next(iter(instances))]
        batches: defaultdict[str, RolloutRequestCounts] = defaultdict(RolloutRequestCounts)
        for entry in counts:
            name = f"matched_{entry.side}" if entry.is_chosen else entry.side
            count, followers = entry.count, None
            if entry.followers is not None and entry.followers != _ZERO_COUNT:
                count = compute_increase(count, entry.followers)
                followers = _advance(reported, (entry.period, name, True), entry.followers)
            if (delta := _advance(reported, (entry.period, name, False), count)) is not None:
                setattr(batches[entry.period], name, delta)
            if followers is not None:
                parts = {name: followers, f"following_{entry.side}": followers}
                batches[entry.period].add(RolloutRequestCounts(**parts))
        return batches


class RequestAnalyzer:
    """Runs the checks of one rollout. Call `sync` before any other method.

    Only requests of the current period are evaluated, so an earlier failure does not count again
    after a user resumes the rollout. A new leader starts from the counts of the current period.

    on_increase: called after each report with the node's id and its new requests in each period.
    may_be_undecided: False if the compatibility level lets a step end despite a few bad results.
    compares_new_users: False if the level treats all requests of a sticky service as followers.
    """

    def __init__(self, rollout: Rollout, labels: Mapping[str, str]) -> None:
        self.counter = RequestCounter()
        self.rollout = rollout
        self.on_increase: Callable[[str, Iterable[RolloutRequestCounts]], None] = lambda *_: None
        self.may_be_undecided = True
        self.compares_new_users = True
        self._labels = labels
        self._criteria = read_criteria(labels)
        self._is_sticky = is_sticky(labels)
        self._first_request_ns: int | None = None
        self._reset_comparisons()
        self._start_period()

    def sync(self, rollout: Rollout, labels: Mapping[str, str]) -> None:
        """Update the analyzer with the current rollout state and service labels."""
        previous, self.rollout = self.rollout, rollout
        if labels != self._labels:
            self._apply_labels(labels)
        is_resumed = rollout.attempt_started_ns != previous.attempt_started_ns
        if self._list_failing_checks():
            if not is_resumed:
                return  # keep the failure's metrics for inspection
            self._reset_comparisons()
        if current_period(rollout) != current_period(previous) or is_resumed:
            self._start_period()

    def add(
        self, node_id: str, instance: str, counts: Iterable[SideRequestCount], now_ns: int
    ) -> None:
        """Record the cumulative counts that a node reported for the service.

        `instance` identifies one run of the node's proxy, whose counters start at zero.
        """
        rollout_counts = [entry for entry in counts if is_period_of(self.rollout, entry.period)]
        batches = self.counter.add(node_id, instance, rollout_counts)
        self.on_increase(node_id, batches.values())
        batch = batches.get(current_period(self.rollout))
        if batch is None or self._list_failing_checks():
            return
        canary = batch.canary + batch.matched_canary
        if canary.requests and self._first_request_ns is None:
            self._first_request_ns = now_ns
        first_ns = self._first_request_ns
        is_warmed_up = first_ns is not None and now_ns >= first_ns + self._criteria.warm_up_ns
        for limit in self._limits:
            if is_warmed_up or not limit.latency_ms:
                limit.add(canary)
        if self._is_canary_only(batch):
            self._errors.add_canary_only(batch.canary, self.counter.total.stable)
            self._statuses.add_canary_only(batch.canary, self.counter.total.stable, now_ns)
        else:
            knows_followers = all(entry.followers is not None for entry in rollout_counts)
            for unit, part in self._split_by_unit(batch, knows_followers=knows_followers).items():
                self._compare_responses(node_id, unit, part)
        if is_warmed_up:
            self._warm_counts.add(batch)
            self._compare_latency(batch, now_ns)

    def skip(self, node_id: str, instance: str, counts: Iterable[SideRequestCount]) -> None:
        """As `add`, but leave the new requests out of all checks and sums."""
        self.counter.take_increase(node_id, instance, counts)

    def describe_failure(self) -> str:
        """Return the reason why the canary has failed; "" if it has not."""
        results = (check.result() for check in self._list_failing_checks())
        return next((f"{result.name}: {result.message}" for result in results), "")

    def end_step(self) -> Verdict:
        """Return the verdict for a step whose duration has elapsed."""
        if not self.describe_failure() and self._count_requests() < self._get_min_requests():
            return Verdict(inconclusive=f"{self._get_min_requests()} requests to the new tasks")
        # With sticky sessions or a high canary weight, a node may never see stable requests.
        while self._unpaired_batches:
            _, unpaired = self._unpaired_batches.popitem()
            self._errors.add_canary_only(unpaired.canary, self.counter.total.stable)
        for limit in self._limits:
            limit.end_step()
        if undecided := self._find_undecided_checks():
            # The text is stored, so it must not change with each request.
            names, signs = " and ".join(undecided), " and ".join(dict.fromkeys(undecided.values()))
            return Verdict(
                inconclusive=f"enough requests to decide on {names}: so far, the new tasks {signs}"
            )
        return Verdict(failure=self.describe_failure())

    def results(self) -> list[CheckResult]:
        """Return the state and the metrics of each check, including `min-requests`."""
        by_name = {(result := check.result()).name: result for check in self._iter_checks()}
        for name, sign in self._find_undecided_checks().items():
            result = by_name.get(name) or CheckResult(name=name, state=CheckState.PENDING)
            message = (
                f"so far, the new tasks {sign}"
                if result.state is CheckState.PENDING
                else result.message
            )
            by_name[name] = replace(result, state=CheckState.UNDECIDED, message=message)
        results = [*by_name.values()]
        if minimum := self._get_min_requests():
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

    def _find_undecided_checks(self) -> dict[str, str]:
        """Return the symptom of each check that looks bad in this step; none after a failure."""
        if not self.may_be_undecided or self._list_failing_checks():
            return {}
        step, compared = self.counter.periods[current_period(self.rollout)], self._criteria.compared
        is_baseline = self._is_canary_only(step) or not (
            step.stable.requests or step.stable.abandoned
        )
        stable = self.counter.total.stable if is_baseline else step.stable
        mode = {"is_sticky": self._is_sticky, "is_baseline": is_baseline}
        signs = {}
        if ERRORS in compared and doubts.has_more_errors(step.canary, stable, **mode):
            signs[ERRORS] = "fail more often"
        if LATENCY in compared and self._is_slower(step, is_baseline=is_baseline):
            signs[LATENCY] = "are much slower"
        if STATUSES in compared and doubts.has_worse_statuses(step.canary, stable, **mode):
            signs[STATUSES] = "redirect or refuse more often"
        return signs | {
            limit.name: "exceed the limit" for limit in self._limits if limit.is_far_exceeded
        }

    def _is_slower(self, step: RolloutRequestCounts, *, is_baseline: bool) -> bool:
        """Compare the step's latencies. A slow warm-up counts until later responses replace it."""
        warm, total = self._warm_counts, self.counter.total
        canary = _select_sample(warm.canary, step.canary)
        stable = total.stable if is_baseline else _select_sample(warm.stable, total.stable)
        return doubts.is_slower(canary, stable, is_baseline=is_baseline)

    def _reset_comparisons(self) -> None:
        self._errors = ErrorComparison()
        self._statuses = StatusComparison()
        self._latency_comparison = LatencyComparison()

    def _start_period(self) -> None:
        self._limits = build_limits(self._criteria)
        # Each node's counts accumulate here until they include both canary and stable requests.
        self._unpaired_batches: dict[tuple[str, Unit], RolloutRequestCounts] = {}
        self._latency_batch = RolloutRequestCounts()
        self._warm_counts = RolloutRequestCounts()
        self._latency_due_ns = 0
        self._first_request_ns = None

    def _apply_labels(self, labels: Mapping[str, str]) -> None:
        """Apply changed labels. Only the checks whose settings have changed are reset."""
        previously_compared = self._criteria.compared
        self._labels, self._criteria = labels, read_criteria(labels)
        self._is_sticky = is_sticky(labels)
        if previously_compared != self._criteria.compared:
            self._reset_comparisons()
        existing = {(old.name, old.percent, old.latency_ms): old for old in self._limits}
        self._limits = [
            existing.get((new.name, new.percent, new.latency_ms), new)
            for new in build_limits(self._criteria)
        ]

    def _split_by_unit(
        self, batch: RolloutRequestCounts, *, knows_followers: bool
    ) -> dict[Unit, RolloutRequestCounts]:
        follower_unit = Unit.USER if self._is_sticky else Unit.PAGE
        if self._is_sticky and not (knows_followers and self.compares_new_users):
            return {Unit.USER: batch}
        followers = RolloutRequestCounts(batch.following_canary, batch.following_stable)
        if followers.canary == followers.stable == _ZERO_COUNT:
            return {Unit.REQUEST: batch}
        others = RolloutRequestCounts(
            compute_increase(batch.canary, followers.canary),
            compute_increase(batch.stable, followers.stable),
        )
        return {Unit.REQUEST: others, follower_unit: followers}

    def _compare_responses(self, node_id: str, unit: Unit, batch: RolloutRequestCounts) -> None:
        """Compare responses per node, so that a faulty node affects both versions equally."""
        pending = self._unpaired_batches.setdefault((node_id, unit), RolloutRequestCounts())
        pending.add(batch)
        if all(count.requests or count.abandoned for count in (pending.canary, pending.stable)):
            paired = PairedBatch(
                pending.canary, pending.stable, unit, self.rollout.share / FULL_SHARE
            )
            self._errors.add(paired)
            self._statuses.add(paired)
            del self._unpaired_batches[node_id, unit]

    def _compare_latency(self, batch: RolloutRequestCounts, now_ns: int) -> None:
        """Compare latency across all nodes, in at most one batch per second."""
        pending = self._latency_batch
        pending.add(batch)
        if now_ns < self._latency_due_ns or not count_responses(pending.canary):
            return
        if self._is_canary_only(pending):
            self._latency_comparison.add_canary_only(pending.canary, self.counter.total.stable)
        elif count_responses(pending.stable):
            self._latency_comparison.add(pending.canary, pending.stable)
        else:
            return
        self._latency_batch = RolloutRequestCounts()
        self._latency_due_ns = now_ns + _LATENCY_BATCH_NS

    def _is_canary_only(self, batch: RolloutRequestCounts) -> bool:
        """Return whether the canary gets all traffic: at 100 %, or in a single-node rollout."""
        has_replaced_stable = self.rollout.is_single_node and not batch.stable.requests
        return has_replaced_stable or self.rollout.share == FULL_SHARE

    def _iter_checks(self) -> Iterator[_Check]:
        if ERRORS in self._criteria.compared:
            yield self._errors
        if LATENCY in self._criteria.compared:
            yield self._latency_comparison
        if STATUSES in self._criteria.compared and self._statuses.has_data:
            yield self._statuses
        yield from self._limits

    def _list_failing_checks(self) -> list[_Check]:
        return [check for check in self._iter_checks() if check.is_failing]

    def _get_min_requests(self) -> int:
        return self._criteria.min_requests if self.rollout.share else 0

    def _count_requests(self) -> int:
        """Return the number of canary requests in this step that every check has evaluated."""
        step_counts = self.counter.periods[current_period(self.rollout)]
        matched_requests = (
            step_counts.matched_canary.requests if self.rollout.share == FULL_SHARE else 0
        )
        requests = step_counts.canary.requests + matched_requests
        return min([requests, *(limit.requests for limit in self._limits)])


def _advance(
    reported: _ReportedCounts, key: tuple[str, str, bool], count: RequestCount
) -> RequestCount | None:
    """Record a cumulative count, and return its increase; None if it has no new request.

    An error that is reported later than its request is part of a later increase.
    """
    previous = reported.get(key, _ZERO_COUNT)
    if count.requests <= previous.requests and count.abandoned <= previous.abandoned:
        return None
    delta = compute_increase(count, previous)
    # Proxies do not read their counters atomically, so a value may briefly decrease.
    reported[key] = previous + delta
    return delta


def _select_sample(preferred: RequestCount, fallback: RequestCount) -> RequestCount:
    return preferred if count_responses(preferred) >= doubts.MIN_RESPONSES else fallback
