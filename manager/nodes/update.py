"""`docker node update`, `promote` and `demote`: replace a node's spec."""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter

from msgspec.structs import replace

from manager.nodes.core.validate import check_node_spec
from manager.orchestrator.drain.core.lifecycle import follow_availability
from manager.raft.core.managers import RaftMember, can_remove_member
from manager.routing.env import ClusterEnv
from manager.state.core.additions import FIELDS
from manager.state.core.tables import NODES
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.queries.compatibility import get_level
from manager.state.refs import resolve
from manager.state.versions import effective_version
from skep.api.cluster_errors import LastManager, NodeWithoutEngine, QuorumLoss
from skep.api.labels.log import check_and_log_labels
from skep.api.labels.row import LabelScope
from skep.api.types.nodes import NodeAvailability, NodeRole, NodeSpec, has_engine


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
        drain = follow_availability(node, spec.Availability, tx.now_ns) if can_store_drain else None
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
