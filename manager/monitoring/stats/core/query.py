"""Filtering, sorting and pagination of resource usage statistics."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from manager.reporting.history import FINE_STEP_S, RETENTION_BY_STEP_S
from skep.api.errors import InvalidArgument
from skep.api.filters import Filters
from skep.api.types.monitoring.cluster_stats import (
    MAX_DAY_PAGE_SIZE,
    MAX_HISTORY_PAGE_SIZE,
    MAX_HISTORY_S,
    MAX_PAGE_SIZE,
    ObjectStats,
    ResourceUsage,
    ServiceStats,
    StatsT,
    TaskStats,
)
from skep.api.types.monitoring.traffic import TrafficStats

_SORT_VALUES: dict[str, Callable[[ResourceUsage], int]] = {
    "cpu": lambda usage: usage.NanoCPUs,
    "memory": lambda usage: usage.MemoryBytes,
    "network": lambda usage: usage.ReceiveBytesPerSecond + usage.TransmitBytesPerSecond,
}
_TRAFFIC_SORT_VALUES: dict[str, Callable[[TrafficStats], float]] = {
    "requests": lambda traffic: traffic.Requests,
    "errors": lambda traffic: traffic.Errors,
    "latency": lambda traffic: traffic.LatencyP95Ms or 0,
}
_SORT_KEYS = ("name", *_SORT_VALUES, *_TRAFFIC_SORT_VALUES)


@dataclass(frozen=True, slots=True, kw_only=True)
class StatsQuery:
    """A statistics query. `limit=0` selects the largest page, and `history_s=0` omits history.

    Errors:  InvalidArgument for a value out of range.
    """

    filters: Filters = field(default_factory=Filters)
    sort: str = "name"
    offset: int = 0
    limit: int = 0
    history_s: int = 0

    def __post_init__(self) -> None:
        """Check the values."""
        if self.sort not in _SORT_KEYS:
            raise InvalidArgument(f"cannot sort by {self.sort[:64]!r}: use {', '.join(_SORT_KEYS)}")
        if not 0 <= self.history_s <= MAX_HISTORY_S:
            raise InvalidArgument(
                f"history must be 0 to {MAX_HISTORY_S} seconds: the leader keeps the last day"
            )
        if self.offset < 0:
            raise InvalidArgument("offset must not be negative")
        if not 0 <= self.limit <= self._max_limit:
            raise InvalidArgument(
                f"limit must be 0 to {MAX_PAGE_SIZE}, to {MAX_HISTORY_PAGE_SIZE} with history, or "
                f"to {MAX_DAY_PAGE_SIZE} with more than an hour: use offset for further pages"
            )

    @property
    def is_sorted_by_traffic(self) -> bool:
        """Whether the order depends on the items' `Traffic`."""
        return self.sort in _TRAFFIC_SORT_VALUES

    def get_sort_key(self, item: ObjectStats) -> tuple[float, str, int, str]:
        """Return an item's sort key: the highest usage first, no data last, then by name."""
        rank = 1.0
        if self.is_sorted_by_traffic:
            if isinstance(item, ServiceStats | TaskStats) and item.Traffic is not None:
                rank = -_TRAFFIC_SORT_VALUES[self.sort](item.Traffic)
        elif self.sort in _SORT_VALUES and item.Usage is not None:
            rank = -_SORT_VALUES[self.sort](item.Usage)
        if isinstance(item, TaskStats):
            return rank, item.Service, item.Slot, item.ID
        return rank, item.Name, 0, item.ID

    def select_page(self, items: list[StatsT]) -> list[StatsT]:
        """Return the requested page of sorted items."""
        return items[self.offset : self.offset + (self.limit or self._max_limit)]

    @property
    def _max_limit(self) -> int:
        if self.history_s > RETENTION_BY_STEP_S[FINE_STEP_S]:
            return MAX_DAY_PAGE_SIZE
        return MAX_HISTORY_PAGE_SIZE if self.history_s else MAX_PAGE_SIZE
