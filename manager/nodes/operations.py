"""`docker node update`, `promote`, `demote` and `rm`: change a node, or remove it permanently."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from operator import attrgetter

from msgspec.structs import replace

from manager.inventory.core.changes import forget_node
from manager.nodes.core.validate import check_node_spec
from manager.orchestrator.drain.core.lifecycle import apply_availability_change
from manager.raft.core.managers import RaftMember, can_remove_member
from manager.routing.env import ClusterEnv
from manager.state.core.additions import FIELDS
from manager.state.core.swarm_spec import DEFAULT_CERT_EXPIRY_NS
from manager.state.core.tables import NODES
from manager.state.core.transaction import Transaction
from manager.state.objects.cluster import Cluster
from manager.state.objects.node import Node
from manager.state.queries.compatibility import get_level
from manager.state.refs import resolve
from manager.state.versions import effective_version
from skep.api.cluster_errors import (
    LastManager,
    ManagerNotDemoted,
    NodeNotDown,
    NodeWithoutEngine,
    QuorumLoss,
)
from skep.api.labels.log import check_and_log_labels
from skep.api.labels.row import LabelScope
from skep.api.types.nodes import NodeAvailability, NodeRole, NodeSpec, NodeState, has_engine
from skep.pki.certificates import load_certificate
from skep.pki.errors import BadCertificate
from skep.process.times import HOUR_NS

# Extra lifetime to assume for a certificate just issued by a manager whose clock is ahead.
_CLOCK_SKEW_NS = HOUR_NS


async def update_node(env: ClusterEnv, ref: str, version: int, spec: NodeSpec) -> str:
    """Replace a node's spec; return its id if its role changes, otherwise "".

    role_loop.py carries out a role change. A change of availability starts or cancels a drain.

    Errors:  InvalidArgument, NoSuchNode, AmbiguousRef, StaleVersion; LastManager and QuorumLoss for
             a manager that cannot be demoted; NodeWithoutEngine for a node that must stay drained.
    """
    spec = replace(spec, Role=spec.Role.lower(), Availability=spec.Availability.lower())
    check_node_spec(spec)
    stored_labels = [node.spec.Labels for node in env.store.view().nodes.lookup(ref)]
    check_and_log_labels(
        spec.Labels, LabelScope.NODE, stored_labels, level=get_level(env.store.view())
    )
    members = await env.members.list_from_leader()

    def change(tx: Transaction) -> str:
        node = resolve(NODES, tx.nodes, ref)
        if spec.Availability != NodeAvailability.DRAIN and not has_engine(node.description):
            raise NodeWithoutEngine
        current_version = node.meta.version_index
        allow_stale_version = 0 < version < current_version and _changes_only_role(node.spec, spec)
        base_version = effective_version(env.store, NODES, node, version, attrgetter("spec"))
        can_store_drain = tx.schema >= FIELDS[Node]["drain"]
        drain = (
            apply_availability_change(node, spec.Availability, tx.now_ns)
            if can_store_drain
            else None
        )
        updated = tx.nodes.update(
            replace(node, spec=spec, drain=drain),
            version=current_version if allow_stale_version else base_version,
        )
        if _is_demotion(node, updated):
            _check_demotion(node, tx, members)
        return node.id if node.spec.Role != spec.Role else ""

    return await env.store.update(change)


def _changes_only_role(old_spec: NodeSpec, new_spec: NodeSpec) -> bool:
    """Return whether an update changes only the role, so that a stale version is acceptable.

    The leader updates a node several times during a role change, so a promotion right after a
    demotion rarely has the current version. Such an update cannot overwrite another user's change.
    """
    return old_spec.Role != new_spec.Role and old_spec == replace(new_spec, Role=old_spec.Role)


def _is_demotion(before: Node, after: Node) -> bool:
    return (before.spec.Role, after.spec.Role) == (NodeRole.MANAGER, NodeRole.WORKER)


def _check_demotion(node: Node, tx: Transaction, members: Sequence[RaftMember]) -> None:
    """Reject a demotion that would lose the quorum. `tx` already contains the new spec.

    A manager without a Raft member can always be demoted: it was removed, or has not joined yet.
    """
    if not tx.nodes.count(wanted_role=NodeRole.MANAGER):
        raise LastManager
    member = next((member for member in members if member.node_id == node.id), None)
    if member is not None and not can_remove_member(members, member.raft_id):
        raise QuorumLoss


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
        delete_node(tx, node.id)

    await env.store.update(change)


def delete_node(tx: Transaction, node_id: str) -> None:
    """Delete a node that is no Raft member, and revoke its certificate."""
    node = tx.nodes.remove(node_id)
    forget_node(tx, node_id)
    for cluster in tx.clusters:
        expiry_ns = max(latest_expiry_ns(cluster, tx.now_ns), _read_expiry_ns(node))
        removed = {**_without_expired(cluster.removed_nodes, tx.now_ns), node_id: expiry_ns}
        tx.clusters.update(replace(cluster, removed_nodes=removed))


def latest_expiry_ns(cluster: Cluster, now_ns: int) -> int:
    """Return the latest time at which a node's certificate can expire."""
    validity_ns = max(cluster.spec.CAConfig.NodeCertExpiry, DEFAULT_CERT_EXPIRY_NS)
    return now_ns + validity_ns + _CLOCK_SKEW_NS


def _read_expiry_ns(node: Node) -> int:
    """Return when a node's last certificate expires, which a wrong clock may have put off."""
    try:
        expiry = load_certificate(node.certificate.certificate).not_valid_after_utc
    except BadCertificate:
        return 0
    return min(int(expiry.timestamp() * 1e9), sys.maxsize)


def _without_expired(removed: Mapping[str, int], now_ns: int) -> dict[str, int]:
    """Return the removed nodes whose certificates have not expired yet."""
    return {node_id: expiry_ns for node_id, expiry_ns in removed.items() if expiry_ns > now_ns}
