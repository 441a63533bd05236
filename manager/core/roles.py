"""Role manager: plan the steps that reconcile each node's actual role with its desired role."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TypeAlias

from msgspec import Struct
from msgspec.structs import replace

from api.types.nodes import NodeRole
from manager.core.member import RaftMember, can_remove_member
from manager.core.objects.node import ManagerMember, Node


class UpdateNode(Struct, frozen=True):
    """The node's object is outdated; `reconcile_role` returns the correct one."""

    node_id: str


class RemoveMember(Struct, frozen=True):
    """Remove a raft member before anything else happens to its node."""

    raft_id: int
    node_id: str


class TransferLeadership(Struct, frozen=True):
    """The leader itself is to become a worker: transfer leadership.

    The next leader does the rest.
    """


Action: TypeAlias = UpdateNode | RemoveMember | TransferLeadership


def plan(nodes: Iterable[Node], members: Sequence[RaftMember], own_id: str) -> list[Action]:
    """Return the steps that the leader, node `own_id`, must take; [] if all roles are right.

    Removes at most one member at a time, and none whose loss would cost the quorum. A member
    without a node belongs to a node that was removed while it joined.
    """
    nodes_by_id = {node.id: node for node in nodes}
    by_node = {member.node_id: member for member in members}
    actions: list[Action] = [
        UpdateNode(node.id)
        for node in nodes_by_id.values()
        if reconcile_role(node, by_node.get(node.id)) != node
    ]
    leaving = [member for member in members if _should_be_removed(member, nodes_by_id, own_id)]
    if leaving and all(member.node_id == own_id for member in leaving):
        return [*actions, TransferLeadership()]
    for member in leaving:
        if member.node_id != own_id and can_remove_member(members, member.raft_id):
            return [*actions, RemoveMember(member.raft_id, member.node_id)]
    return actions


def reconcile_role(node: Node, member: RaftMember | None) -> Node:
    """Return the node with its actual role and its Raft membership.

    A promoted node gets its role immediately, so that it can obtain a manager's certificate and
    join. A demoted node keeps its role until it has left raft. If it is promoted again before it
    has a worker's certificate, it must obtain that first: the certificate tells the node that its
    old manager was removed, and that it needs a new one.
    """
    membership = (
        None if member is None else ManagerMember(raft_id=member.raft_id, address=member.address)
    )
    may_promote = NodeRole.MANAGER is node.role or NodeRole.WORKER is node.certificate.role
    is_manager = membership is not None or (node.spec.Role == NodeRole.MANAGER and may_promote)
    return replace(
        node, manager=membership, role=NodeRole.MANAGER if is_manager else NodeRole.WORKER
    )


def demote(node: Node) -> Node:
    """Return the node whose member was just removed from raft.

    It is a worker now, even if it was promoted again meanwhile.
    """
    return replace(node, manager=None, role=NodeRole.WORKER)


def _should_be_removed(member: RaftMember, nodes: dict[str, Node], own_id: str) -> bool:
    node = nodes.get(member.node_id)
    if node is None:
        return bool(nodes) and member.node_id != own_id
    return node.spec.Role == NodeRole.WORKER
