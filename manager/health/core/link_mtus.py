"""The smallest link MTU that any node has reported, which all nodes then apply."""

from __future__ import annotations

from collections import Counter

from skep.api.types.node_health import MIN_LINK_MTU


class LinkMtus:
    """The link MTU of each node that has a session and a narrow link."""

    def __init__(self) -> None:
        self._by_node: dict[str, int] = {}
        self._counts: Counter[int] = Counter()

    @property
    def smallest(self) -> int:
        """The smallest of them; 0 if there is none."""
        return min(self._counts, default=0)

    def put(self, node_id: str, link_mtu: int) -> bool:
        """Replace a node's value, or remove it with 0; return whether `smallest` has changed."""
        before = self.smallest
        if previous := self._by_node.pop(node_id, 0):
            self._counts -= Counter([previous])
        if link_mtu > 0:
            self._by_node[node_id] = min(max(link_mtu, MIN_LINK_MTU), 0xFFFF)
            self._counts[self._by_node[node_id]] += 1
        return self.smallest != before
