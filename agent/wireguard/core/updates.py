"""Merge the leader's WireGuard updates, and describe the node's routes."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from msgspec.structs import replace

from skep.api.types.monitoring.node_health import NodeProblem
from skep.api.types.networking.wireguard import WireGuardConfig, WireGuardPeerStatus, WireGuardRoute
from skep.api.types.networking.wireguard_sync import WireGuardReport, WireGuardUpdate

_MAX_LISTED_PEERS: Final = 3


def merge_update(state: WireGuardUpdate | None, update: WireGuardUpdate) -> WireGuardUpdate:
    """Return the complete state after an update, with its peers in the order of their ids."""
    known = () if state is None or update.IsComplete else state.Peers
    peers = {peer.NodeID: peer for peer in (*known, *update.Peers)}
    kept = tuple(peers[id_] for id_ in sorted(peers.keys() - update.RemovedPeers))
    return replace(update, IsComplete=True, Peers=kept, RemovedPeers=())


def build_config(state: WireGuardUpdate, node_id: str) -> WireGuardConfig | None:
    """Return a node's configuration; None until the leader has given it an address."""
    own = next((peer for peer in state.Peers if peer.NodeID == node_id), None)
    if own is None:
        return None
    return WireGuardConfig(
        Address=own.Address,
        Phase=state.Phase,
        Port=state.Port,
        DataPathPort=state.DataPathPort,
        RelaySlot=own.RelaySlot,
        Peers=tuple(peer for peer in state.Peers if peer is not own and peer.PublicKey),
    )


def add_routes(
    report: WireGuardReport, config: WireGuardConfig | None, statuses: Iterable[WireGuardPeerStatus]
) -> WireGuardReport:
    """Add the routes to a report. A configured peer without a status is unreachable."""
    reached = {s.NodeID: s for s in statuses if s.Route is not WireGuardRoute.UNREACHABLE}
    relayed = {id_: s.RelayID for id_, s in reached.items() if s.Route is WireGuardRoute.RELAYED}
    peer_ids = frozenset(peer.NodeID for peer in config.Peers) if config else frozenset[str]()
    return replace(
        report,
        DirectPeerCount=len(reached) - len(relayed),
        RelayedPeers=relayed,
        UnreachablePeers=peer_ids - reached.keys(),
    )


def describe_unreachable(config: WireGuardConfig, peer_ids: Collection[str]) -> list[NodeProblem]:
    """Return a warning about these peers. Only the managers know which of them are down."""
    peers = [peer for peer in config.Peers if peer.NodeID in peer_ids]
    if not peers:
        return []
    names = ", ".join(f"{p.Name} ({' or '.join(p.Endpoints)})" for p in peers[:_MAX_LISTED_PEERS])
    if len(peers) > _MAX_LISTED_PEERS:
        names += f" and {len(peers) - _MAX_LISTED_PEERS} more"
    message = (
        f"this node cannot reach {names} through WireGuard: unless that node is down, allow UDP "
        f"port {config.Port} to one of the two, or from both to a manager"
    )
    return [NodeProblem(reason="wireguard-unreachable", message=message, is_error=False)]
