"""Aggregate the cumulative request counts that the nodes' gateways report for one rollout.

Counts are grouped by side (canary or stable) and by period; a new period starts whenever the canary
weight changes or the rollout is resumed. An instance identifies one run of a node's proxy, whose
counters start at zero.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from manager.rollouts.analysis.core.histogram import compute_increase
from skep.api.types.gateway import RequestCount, Side, SideRequestCount

_ZERO_COUNT: Final = RequestCount()
# Previous instances are remembered, so that a late report from before a restart is not recounted.
_MAX_INSTANCES_PER_NODE: Final = 3

# The last reported count, by (period, side, whether the request matched a routing rule).
_ReportedCounts = dict[tuple[str, Side, bool], RequestCount]


class RolloutRequestCounts(Struct):
    """Request counts of the canary and the stable tasks.

    `canary` and `stable` count the requests that were routed by weight. `matched_canary` and
    `matched_stable` count the requests that matched a header, cookie or preview host.
    """

    canary: RequestCount = _ZERO_COUNT
    stable: RequestCount = _ZERO_COUNT
    matched_canary: RequestCount = _ZERO_COUNT
    matched_stable: RequestCount = _ZERO_COUNT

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
        instances = self._reported[node_id]
        reported = instances.setdefault(instance, {})
        if len(instances) > _MAX_INSTANCES_PER_NODE:
            del instances[next(iter(instances))]
        batches: defaultdict[str, RolloutRequestCounts] = defaultdict(RolloutRequestCounts)
        for entry in counts:
            key = entry.period, entry.side, entry.is_chosen
            previous = reported.get(key, _ZERO_COUNT)
            if (
                entry.count.requests > previous.requests
                or entry.count.abandoned > previous.abandoned
            ):
                delta = compute_increase(entry.count, previous)
                # Proxies do not read their counters atomically, so a value may briefly decrease.
                reported[key] = previous + delta
                field_name = f"matched_{entry.side}" if entry.is_chosen else entry.side
                setattr(batches[entry.period], field_name, delta)
        for period, batch in batches.items():
            self.total.add(batch)
            self.periods[period].add(batch)
        return batches
