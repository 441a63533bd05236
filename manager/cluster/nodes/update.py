"""Update a node's spec."""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter

from msgspec.structs import replace

from api.cluster_errors import LastManager, NodeWithoutEngine, QuorumLoss
from api.engineless import has_engine
from api.label_log import check_and_log_labels
from api.labels import LabelScope
from api.types.nodes import NodeAvailability, NodeRole, NodeSpec
from manager.cluster.env import ClusterEnv
from manager.cluster.refs import resolve
from manager.cluster.versions import effective_version
from manager.core.member import RaftMember, can_remove_member
from manager.core.objects.node import Node
from manager.core.store.tables import NODES
from manager.core.store.transaction import Transaction
from manager.core.validate.nodes import check_node_spec


async def update_node(env: ClusterEnv, ref: str, version: int, spec: NodeSpec) -> None:
    """Replace a node's spec. The role loop then carries out a change of its role.

    Errors:  InvalidArgument, NoSuchNode, AmbiguousRef, StaleVersion; LastManager and QuorumLoss for
             a manager that cannot be demoted; NodeWithoutEngine for a node that must stay drained.
    """
    spec = replace(spec, Role=spec.Role.lower(), Availability=spec.Availability.lower())
    check_node_spec(spec)
    stored = [node.spec.Labels for node in env.store.view().nodes.lookup(ref)]
    check_and_log_labels(spec.Labels, LabelScope.NODE, stored)
    members = await env.members.list_from_leader()

    def change(tx: Transaction) -> None:
        node = resolve(NODES, tx.nodes, ref)
        if spec.Availability != NodeAvailability.DRAIN and not has_engine(node.description):
            raise NodeWithoutEngine
        current = node.meta.version_index
        may_be_older = 0 < version < current and _changes_only_role(node.spec, spec)
        base_version = effective_version(env.store, NODES, node, version, attrgetter("spec"))
        updated = tx.nodes.update(
            replace(node, spec=spec), version=current if may_be_older else base_version
        )
        if _is_demotion(node, updated):
            _check_demotion(node, tx, members)

    await env.store.update(change)


def _changes_only_role(before: NodeSpec, after: NodeSpec) -> bool:
    """Return whether an update may be based on an older version.

    The leader changes a node several times while it carries out a role, so a promotion right after
    a demotion rarely has the current version. No other operator's change is lost by it.
    """
    return before.Role != after.Role and before == replace(after, Role=before.Role)


def _is_demotion(before: Node, after: Node) -> bool:
    return (before.spec.Role, after.spec.Role) == (NodeRole.MANAGER, NodeRole.WORKER)


def _check_demotion(node: Node, tx: Transaction, members: Sequence[RaftMember]) -> None:
    """Refuse a demotion that would cost the quorum; the new spec is already written.

    A manager without a Raft member can always be demoted: it was removed, or has not joined yet.
    """
    if not tx.nodes.count(wanted_role=NodeRole.MANAGER):
        raise LastManager
    member = next((member for member in members if member.node_id == node.id), None)
    if member is not None and not can_remove_member(members, member.raft_id):
        raise QuorumLoss
