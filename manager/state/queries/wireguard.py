"""Read the cluster's WireGuard phase, and decide which nodes it admits."""

from __future__ import annotations

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from skep.api.types.wireguard import WireGuardPhase


def get_wireguard_phase(state: View | Transaction) -> WireGuardPhase:
    """Return the phase that the leader has ordered; some nodes may still be in the previous one."""
    cluster = next(iter(state.clusters), None)
    return WireGuardPhase.OFF if cluster is None else cluster.wireguard.phase
