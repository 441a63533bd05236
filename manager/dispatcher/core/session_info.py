"""Cluster information that the dispatcher sends to nodes in session messages."""

from __future__ import annotations

from collections.abc import Collection

import msgspec
from msgspec import Struct

from manager.state.objects.cluster import Cluster
from manager.state.objects.node import IssuanceState, Node
from skep.api.types.auth.api_port import ApiPortOrder
from skep.api.types.networking.wireguard import WireGuardPhase
from skep.api.types.nodes import NodeRole

# Agents prefer followers, because the leader has more load.
LEADER_WEIGHT = 1
FOLLOWER_WEIGHT = 4


class WeightedPeer(Struct, frozen=True):
    """A manager's address, and its relative weight when an agent picks a manager to connect to."""

    node_id: str
    address: str
    weight: int


class ClusterSessionInfo(Struct, frozen=True):
    """Session information common to all nodes. `roots` is PEM, and `trust_policy` is JSON."""

    managers: tuple[WeightedPeer, ...]
    roots: str
    trust_policy: bytes = b""
    has_access_policy: bool = False
    reconnect_window_s: float = 0.0
    heartbeat_period_s: float = 0.0
    successor_address: str = ""
    compatibility_level: str = ""
    address_pools: tuple[str, ...] = ()
    node_blocks: tuple[str, ...] = ()
    link_mtu: int = 0
    has_wireguard: bool = False


class SessionInfo(Struct, frozen=True):
    """The session information for one node. `renew` requests a certificate renewal."""

    session_id: str
    cluster: ClusterSessionInfo
    role: NodeRole
    availability: str
    renew: bool
    api_port: ApiPortOrder | None = None


def build_cluster_info(
    cluster: Cluster,
    managers: Collection[Node],
    leader_id: str,
    *,
    has_access_policy: bool = False,
    reconnect_window_s: float = 0.0,
    heartbeat_period_s: float = 0.0,
    compatibility_level: str = "",
    node_blocks: tuple[str, ...] = (),
    link_mtu: int = 0,
) -> ClusterSessionInfo:
    """Build the session information that is common to all nodes."""
    root = cluster.root
    roots = root.certificate
    if root.rotation is not None:
        roots += root.rotation.certificate
    return ClusterSessionInfo(
        managers=tuple(
            WeightedPeer(
                node.id,
                node.manager.address,
                LEADER_WEIGHT if node.id == leader_id else FOLLOWER_WEIGHT,
            )
            for node in managers
            if node.manager is not None
        ),
        roots=roots,
        trust_policy=msgspec.json.encode(cluster.trust_policy) if cluster.trust_policy else b"",
        has_access_policy=has_access_policy,
        reconnect_window_s=reconnect_window_s,
        heartbeat_period_s=heartbeat_period_s,
        successor_address=_find_successor_address(managers, leader_id),
        compatibility_level=compatibility_level,
        address_pools=tuple(cluster.address_pools),
        node_blocks=node_blocks,
        link_mtu=link_mtu,
        has_wireguard=cluster.wireguard.phase is not WireGuardPhase.OFF,
    )


def _find_successor_address(managers: Collection[Node], leader_id: str) -> str:
    """Return the address of the likely next leader; "" if there is no other manager.

    Followers that lose their connection to the leader campaign in the order of their Raft ids.
    """
    members = (node.manager for node in managers if node.manager and node.id != leader_id)
    _, address = min(((member.raft_id, member.address) for member in members), default=(0, ""))
    return address


def build_session_info(
    node: Node, session_id: str, cluster: ClusterSessionInfo, api_port: ApiPortOrder | None = None
) -> SessionInfo:
    """Build the session information for one node."""
    return SessionInfo(
        session_id=session_id,
        cluster=cluster,
        role=node.role,
        availability=node.spec.Availability,
        renew=node.certificate.state is IssuanceState.RENEW,
        api_port=api_port,
    )
