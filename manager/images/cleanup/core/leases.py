"""Keep the removal of a local image apart from a client that is about to pin it.

A client first resolves a name to a digest, and then writes a spec. The lookup *leases* the copy
that it has found, so that the node keeps it until the spec exists. If the node has been allowed to
remove that copy, the copy is *released*, and the lookup waits to see whether it is gone.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

_LEASE_S: Final = 300.0
REMOVAL_S: Final = 6.0
"""The time within which a node starts and reports a removal, or else asks again."""


class CopyLeases:
    """The recent lookups and releases, by node and digest."""

    def __init__(self) -> None:
        # Both are ordered by time.
        self._leased_s: dict[tuple[str, str], float] = {}
        self._released_s: dict[tuple[str, str], float] = {}

    def lease(self, node_id: str, digest: str, now_s: float) -> float:
        """Lease a copy; return for how long a removal that was allowed earlier may still happen."""
        _record(self._leased_s, (node_id, digest), now_s, _LEASE_S)
        released_s = self._released_s.get((node_id, digest))
        return 0 if released_s is None else max(0, released_s + REMOVAL_S - now_s)

    def release(self, node_id: str, digests: Iterable[str], now_s: float) -> None:
        """Record that a node may remove its copy."""
        for digest in digests:
            _record(self._released_s, (node_id, digest), now_s, REMOVAL_S)

    def is_leased(self, node_id: str, digest: str, now_s: float) -> bool:
        """Return whether a client may be about to pin a copy."""
        return now_s < self._leased_s.get((node_id, digest), float("-inf")) + _LEASE_S


def _record(
    times_s: dict[tuple[str, str], float], key: tuple[str, str], now_s: float, lifetime_s: float
) -> None:
    times_s.pop(key, None)
    times_s[key] = now_s
    while times_s[oldest := next(iter(times_s))] + lifetime_s < now_s:
        del times_s[oldest]
