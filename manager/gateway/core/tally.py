"""Add up the cumulative counts that nodes report for one rollout."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from api.types.gateway import RequestCount, Side, SideCount
from manager.gateway.core.histogram import increase

_NONE: Final = RequestCount()
# A delayed report of a proxy that has since restarted must not be counted again.
_INSTANCES_KEPT: Final = 3

_Counts = dict[tuple[str, Side, bool], RequestCount]


class RequestBatch(Struct):
    """Requests routed to each side by the share, and `chosen_*` ones routed by a match rule."""

    canary: RequestCount = _NONE
    stable: RequestCount = _NONE
    chosen_canary: RequestCount = _NONE
    chosen_stable: RequestCount = _NONE

    def add(self, other: RequestBatch) -> None:
        """Add another batch to this one."""
        for name in self.__struct_fields__:
            count = getattr(other, name)
            if count.requests or count.abandoned:
                setattr(self, name, getattr(self, name) + count)


class RequestTally:
    """A rollout's requests, in total and by period. They survive restarts of proxies and nodes."""

    def __init__(self) -> None:
        self.total = RequestBatch()
        self.periods: defaultdict[str, RequestBatch] = defaultdict(RequestBatch)
        self._reported: defaultdict[str, dict[str, _Counts]] = defaultdict(dict)

    def add(
        self, node_id: str, instance: str, counts: Iterable[SideCount]
    ) -> dict[str, RequestBatch]:
        """Record a node's counts; return the requests that are new, by period."""
        instances = self._reported[node_id]
        reported = instances.setdefault(instance, {})
        if len(instances) > _INSTANCES_KEPT:
            del instances[next(iter(instances))]
        batches: defaultdict[str, RequestBatch] = defaultdict(RequestBatch)
        for entry in counts:
            key = entry.period, entry.side, entry.is_chosen
            before = reported.get(key, _NONE)
            if entry.count.requests > before.requests or entry.count.abandoned > before.abandoned:
                delta = increase(entry.count, before)
                # Proxies read their counters one after another, so a number may fall for a moment.
                reported[key] = before + delta
                name = f"chosen_{entry.side}" if entry.is_chosen else entry.side
                setattr(batches[entry.period], name, delta)
        for period, batch in batches.items():
            self.total.add(batch)
            self.periods[period].add(batch)
        return batches
