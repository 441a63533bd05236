"""Find the address at which other nodes reach a node, for anything but the managers' port."""

from __future__ import annotations

from manager.state.core.query import View
from manager.state.objects.node import Node
from manager.state.queries.wireguard import get_wireguard_phase


def get_peer_address(view: View, node: Node) -> str:
    """Return the node's address for its peers; "" if WireGuard is on, and it has none there."""
    if not get_wireguard_phase(view).carries_traffic:
        return node.status.Addr
    return "" if node.wireguard is None else node.wireguard.address
