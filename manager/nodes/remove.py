"""`docker node rm`: remove a node from the cluster permanently."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from manager.inventory.core.changes import forget_node
from manager.routing.env import ClusterEnv
from manager.state.core.swarm_spec import DEFAULT_CERT_EXPIRY_NS
from manager.state.core.tables import NODES
from manager.state.core.transaction import Transaction
from manager.state.objects.cluster import Cluster
from manager.state.refs import resolve
from skep.api.cluster_errors import ManagerNotDemoted, NodeNotDown
from skep.api.types.nodes import NodeState
from skep.process.times import HOUR_NS

# Allowance for a certificate that was just issued by a manager whose clock is ahead.
_CLOCK_SKEW_NS = HOUR_NS


async def remove_node(env: ClusterEnv, ref: str, *, force: bool) -> None:
    """Remove a node; its certificate is revoked.

    Errors:  NoSuchNode, AmbiguousRef; ManagerNotDemoted while it is a Raft member; NodeNotDown
             while it is up, without `force`.
    """
    member_node_ids = {member.node_id for member in env.members.list_local()}

    def change(tx: Transaction) -> None:
        node = resolve(NODES, tx.nodes, ref)
        if node.id in member_node_ids:
            raise ManagerNotDemoted(node.id)
        if node.status.State == NodeState.READY and not force:
            raise NodeNotDown(node.id)
        tx.nodes.remove(node.id)
        forget_node(tx, node.id)
        for cluster in tx.clusters:
            expiry_ns = latest_expiry_ns(cluster, tx.now_ns)
            removed = {**_without_expired(cluster.removed_nodes, tx.now_ns), node.id: expiry_ns}
            tx.clusters.update(replace(cluster, removed_nodes=removed))

    await env.store.update(change)


def latest_expiry_ns(cluster: Cluster, now_ns: int) -> int:
    """Return the latest time at which a node's certificate can expire."""
    validity_ns = max(cluster.spec.CAConfig.NodeCertExpiry, DEFAULT_CERT_EXPIRY_NS)
    return now_ns + validity_ns + _CLOCK_SKEW_NS


def _without_expired(removed: Mapping[str, int], now_ns: int) -> dict[str, int]:
    """Return the removed nodes whose certificates have not expired yet."""
    return {node_id: expiry_ns for node_id, expiry_ns in removed.items() if expiry_ns > now_ns}
