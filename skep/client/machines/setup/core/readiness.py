"""Say why a new node does not work yet. Each function returns "" once it does."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from skep.api.path_remedies import REASON_BY_FAULT
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.api.types.networking.wireguard_status import WireGuardStatus
from skep.api.types.nodes import Node, NodeAvailability, NodeState
from skep.client.machines.setup.core.hosts import Cluster

_PATH_REASONS: Final = {*REASON_BY_FAULT.values(), "no-session"}


def explain_not_ready(node: Node) -> str:
    """Judge the node's state."""
    if node.Status.State == NodeState.READY:
        return ""
    detail = f" ({node.Status.Message})" if node.Status.Message else ""
    return f"the node's state is {node.Status.State or 'unknown'}{detail}"


def explain_wireguard(status: WireGuardStatus, node_id: str, cluster: Cluster) -> str:
    """Judge the node's WireGuard interface, and its paths to the nodes that worked before."""
    node = next((node for node in status.Nodes if node.NodeID == node_id), None)
    if node is not None and node.Error:
        return f"WireGuard does not work: {node.Error}"
    if node is None or not (node.HasReport and node.IsReady):
        return "its WireGuard interface is not up"
    # The fault of a node that joins at the same time must not count against this one.
    earlier = {
        peer.ID for peer in cluster.nodes if peer.Spec.Availability != NodeAvailability.PAUSE
    }
    peers = {n.NodeID: n.Name for n in status.Nodes if n.IsReady and not n.IsDown}
    peers.pop(node_id, None)
    if names := [peers[peer] for peer in node.UnreachablePeers if peer in peers.keys() & earlier]:
        return (
            f"it does not reach {', '.join(names)} through WireGuard: open {status.Port}/udp on "
            "the managers, and see `skep wireguard status`"
        )
    if node.DirectPeerCount + len(node.RelayedPeers) + len(node.UnreachablePeers) < len(peers):
        return "it does not know all its peers"
    if not cluster.nodes and not status.IsEncrypted:
        return f"WireGuard is {status.Phase}: {'; '.join(status.WaitingFor) or 'not on yet'}"
    return ""


def explain_broken_paths(findings: Iterable[Finding]) -> str:
    """Judge the node's own diagnosis. Faults that do not concern its paths are left out."""
    return "; ".join(
        finding.Message
        for finding in findings
        if finding.Level is FindingLevel.ERROR and finding.Reason in _PATH_REASONS
    )


def explain_not_manager(members: Iterable[Mapping[str, Any]], node_id: str) -> str:
    """Judge the node's place among the members of `GET /cluster/status`."""
    member = next((member for member in members if member["NodeID"] == node_id), None)
    if member is None:
        return "its manager has not joined the others"
    if not member["IsReachable"]:
        return f"the other managers do not reach it at {member['Address']}"
    return "" if member["IsVoter"] else "its manager is still copying the cluster's state"
