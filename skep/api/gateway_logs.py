"""A query of one node's access log: its filter, and the range to read."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

MAX_PAGE_ENTRIES: Final = 500


class GatewayLogFilter(Struct, frozen=True, kw_only=True):
    """The conditions that a request must all meet. `service_ids` is None for any or no service."""

    since_ns: int = 0
    service_ids: frozenset[str] | None = None
    hosts: frozenset[str] = frozenset()
    paths: tuple[str, ...] = ()
    statuses: frozenset[int] = frozenset()
    slower_than_ms: float | None = None
    is_refused: bool = False


class PageRequest(Struct, frozen=True, kw_only=True):
    """A range of a node's log, by default all of it, and the end from which to read."""

    start: tuple[int, ...] = ()
    end: tuple[int, ...] = ()
    is_reversed: bool = False
    limit: int = MAX_PAGE_ENTRIES
