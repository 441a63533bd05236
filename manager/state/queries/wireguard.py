"""Read the cluster's WireGuard phase, and which nodes it has not connected yet."""

from __future__ import annotations

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from skep.api.types.networking.wireguard import WireGuardPhase


def get_wireguard_phase(state: View | Transaction) -> WireGuardPhase:
    """Return the phase that the leader has ordered; some nodes may still be in the previous one."""
    cluster = next(iter(state.clusters), None)
    return WireGuardPhase.OFF if cluster is None else cluster.wireguard.phase


def is_waiting_for_wireguard(node: Node) -> bool:
    """Return whether a node's traffic needs a WireGuard interface that does not work yet."""
    return node.wireguard is not None and not node.wireguard.is_ready
