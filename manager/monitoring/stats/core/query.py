"""Filtering, sorting and pagination of resource usage statistics."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from skep.api.errors import InvalidArgument
from skep.api.filters import Filters
from skep.api.types.cluster_stats import (
    MAX_HISTORY_PAGE_SIZE,
    MAX_HISTORY_S,
    MAX_PAGE_SIZE,
    ObjectStats,
    ResourceUsage,
    StatsT,
    TaskStats,
)

_SORT_VALUES: dict[str, Callable[[ResourceUsage], int]] = {
    "cpu": lambda usage: usage.NanoCPUs,
    "memory": lambda usage: usage.MemoryBytes,
    "network": lambda usage: usage.ReceiveBytesPerSecond + usage.TransmitBytesPerSecond,
}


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
        if self.sort != "name" and self.sort not in _SORT_VALUES:
            raise InvalidArgument(
                f"cannot sort by {self.sort[:64]!r}: use name, {', '.join(_SORT_VALUES)}"
            )
        if not 0 <= self.history_s <= MAX_HISTORY_S:
            raise InvalidArgument(
                f"history must be 0 to {MAX_HISTORY_S} seconds: the leader keeps the last day"
            )
        if self.offset < 0:
            raise InvalidArgument("offset must not be negative")
        if not 0 <= self.limit <= self._max_limit:
            raise InvalidArgument(
                f"limit must be 0 to {MAX_PAGE_SIZE}, or to {MAX_HISTORY_PAGE_SIZE} with history: "
                "use offset for further pages"
            )

    def get_sort_key(self, item: ObjectStats) -> tuple[int, str, int, str]:
        """Return an item's sort key: the highest usage first, no data last, then by name."""
        get_value = _SORT_VALUES.get(self.sort)
        rank = 0 if get_value is None else 1 if item.Usage is None else -get_value(item.Usage)
        if isinstance(item, TaskStats):
            return rank, item.Service, item.Slot, item.ID
        return rank, item.Name, 0, item.ID

    def select_page(self, items: list[StatsT]) -> list[StatsT]:
        """Return the requested page of sorted items."""
        return items[self.offset : self.offset + (self.limit or self._max_limit)]

    @property
    def _max_limit(self) -> int:
        return MAX_HISTORY_PAGE_SIZE if self.history_s else MAX_PAGE_SIZE
