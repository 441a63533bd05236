"""Information about the cluster that nodes get besides their tasks."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from api.types.nodes import NodeRole
from manager.core.objects.cluster import Cluster
from manager.core.objects.node import IssuanceState, Node

# The leader has more work than other managers.
LEADER_WEIGHT = 1
FOLLOWER_WEIGHT = 4


class Peer(Struct, frozen=True):
    """A manager's address for agents, and the weight with which they choose it."""

    node_id: str
    address: str
    weight: int


class Common(Struct, frozen=True):
    """Information that is the same for all nodes. Roots are all trusted certificates, as PEM."""

    managers: tuple[Peer, ...]
    roots: str


class Notice(Struct, frozen=True):
    """Information for one node. renew: the root that signed its certificate is being replaced."""

    common: Common
    role: NodeRole
    availability: str
    renew: bool


def common_of(cluster: Cluster, managers: Iterable[Node], leader_id: str) -> Common:
    """Return the common information, from the cluster and its managers' nodes."""
    root = cluster.root
    roots = root.certificate
    if root.rotation is not None:
        roots += root.rotation.certificate
    return Common(
        managers=tuple(
            Peer(
                node.id,
                node.manager.address,
                LEADER_WEIGHT if node.id == leader_id else FOLLOWER_WEIGHT,
            )
            for node in managers
            if node.manager is not None
        ),
        roots=roots,
    )


def notice_for(node: Node, common: Common) -> Notice:
    """Return the information for one node."""
    return Notice(
        common=common,
        role=node.role,
        availability=node.spec.Availability,
        renew=node.certificate.state is IssuanceState.RENEW,
    )
