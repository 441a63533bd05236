"""Weighted random selection of the manager that a node connects to next.

Each manager has a weight from 1 to 64, which grows with successes and shrinks with failures. So
managers that responded recently are preferred, and failing ones are rarely tried.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from msgspec import Struct

_MIN_WEIGHT, _MAX_WEIGHT = 1, 64
_DEFAULT_WEIGHT = 8


@dataclass(frozen=True, slots=True)
class ManagerPeer:
    """A manager; its node id is "" if only the address is known."""

    node_id: str
    address: str
    weight: int = _DEFAULT_WEIGHT


class ManagerPeers(Struct, frozen=True):
    """All known managers by address."""

    entries: tuple[ManagerPeer, ...] = ()

    @property
    def addresses(self) -> list[str]:
        """The managers' addresses."""
        return [peer.address for peer in self.entries]

    def with_managers(self, managers: Iterable[tuple[str, str]]) -> ManagerPeers:
        """Replace the peers with this list of (node id, address), keeping existing weights.

        An empty list changes nothing: a node without any manager's address could never reconnect.
        """
        weights = {peer.address: peer.weight for peer in self.entries}
        peers = {
            address: ManagerPeer(node_id, address, weights.get(address, _DEFAULT_WEIGHT))
            for node_id, address in managers
        }
        return ManagerPeers(tuple(peers.values())) if peers else self

    def with_address(self, node_id: str, address: str) -> ManagerPeers:
        """Return the peers with this manager added, unless its address is already known."""
        if address in self.addresses:
            return self
        return ManagerPeers((*self.entries, ManagerPeer(node_id, address)))

    def observe(self, address: str, *, succeeded: bool) -> ManagerPeers:
        """Return the peers with one weight adjusted after a success or a failure."""
        return ManagerPeers(
            tuple(
                replace(peer, weight=_adjust_weight(peer.weight, succeeded=succeeded))
                if peer.address == address
                else peer
                for peer in self.entries
            )
        )

    def choose(self, fraction: float, tried: Sequence[str] = ()) -> str | None:
        """Pick an address at random by weight; return None if no manager is known.

        `fraction` is a random number in [0, 1). Addresses in `tried` are only a last resort.
        """
        candidates = [peer for peer in self.entries if peer.address not in tried]
        candidates = candidates or list(self.entries)
        if not candidates:
            return None
        remaining = fraction * sum(peer.weight for peer in candidates)
        for peer in candidates:
            remaining -= peer.weight
            if remaining < 0:
                return peer.address
        return candidates[-1].address


def _adjust_weight(weight: int, *, succeeded: bool) -> int:
    return min(weight * 2, _MAX_WEIGHT) if succeeded else max(weight // 4, _MIN_WEIGHT)
