"""Remember the recent signs of poor links between managers, for `skep status`."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping

from manager.raft.transport.interface import LinkSample

_SATURATED_AFTER_S = 2.0
_SATURATION_MEMORY_S = 10.0
_MAX_DEPOSITIONS = 16


class LinkHistory:
    """The links that are too slow for their data, and the times that this member was deposed."""

    def __init__(self) -> None:
        self._backlog_since_s: dict[int, float] = {}
        self._saturated_s: dict[int, float] = {}
        self._depositions_s: deque[float] = deque(maxlen=_MAX_DEPOSITIONS)

    def record_links(self, links: Mapping[int, LinkSample], now_s: float) -> None:
        """Record a sample of all links, by Raft id."""
        self._backlog_since_s = {
            peer: self._backlog_since_s.get(peer, now_s)
            for peer, link in links.items()
            if link.has_backlog
        }
        self._saturated_s = {
            peer: at_s
            for peer, at_s in self._saturated_s.items()
            if now_s - at_s < _SATURATION_MEMORY_S
        }
        for peer, since_s in self._backlog_since_s.items():
            if now_s - since_s >= _SATURATED_AFTER_S:
                self._saturated_s[peer] = now_s

    def record_deposition(self, now_s: float) -> None:
        """Record that this member has lost leadership without handing it over."""
        self._depositions_s.append(now_s)

    def list_saturated_peers(self) -> tuple[int, ...]:
        """Return the members for which data has recently waited for seconds."""
        return tuple(sorted(self._saturated_s))

    def list_deposition_ages_s(self, now_s: float) -> tuple[float, ...]:
        """Return how long ago this member last lost leadership, for each recent time."""
        return tuple(now_s - at_s for at_s in self._depositions_s)
