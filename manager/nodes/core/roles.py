"""Role manager: plan the steps that reconcile each node's actual role with its desired role."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TypeAlias

from msgspec import Struct
from msgspec.structs import replace

from manager.raft.core.managers import RaftMember, can_remove_member
from manager.state.objects.node import ManagerMember, Node
from skep.api.types.nodes import NodeRole


class UpdateNode(Struct, frozen=True):
    """Update the node object to the result of `reconcile_role`."""

    node_id: str


class RemoveMember(Struct, frozen=True):
    """Remove a Raft member. This must precede any other change to its node."""

    raft_id: int
    node_id: str


class TransferLeadership(Struct, frozen=True):
    """Transfer leadership, because the leader is being demoted. Its successor then removes it."""


Action: TypeAlias = UpdateNode | RemoveMember | TransferLeadership


def plan(nodes: Iterable[Node], members: Sequence[RaftMember], leader_id: str) -> list[Action]:
    """Return the steps that the leader must take; [] if all roles match.

    Removes at most one member at a time, and only if the quorum survives. A member has no node
    object if the node was removed while it was joining.
    """
    nodes_by_id = {node.id: node for node in nodes}
    members_by_node = {member.node_id: member for member in members}
    actions: list[Action] = [
        UpdateNode(node.id)
        for node in nodes_by_id.values()
        if reconcile_role(node, members_by_node.get(node.id)) != node
    ]
    members_to_remove = [
        member for member in members if _should_be_removed(member, nodes_by_id, leader_id)
    ]
    if members_to_remove and all(member.node_id == leader_id for member in members_to_remove):
        return [*actions, TransferLeadership()]
    for member in members_to_remove:
        if member.node_id != leader_id and can_remove_member(members, member.raft_id):
            return [*actions, RemoveMember(member.raft_id, member.node_id)]
    return actions


def reconcile_role(node: Node, member: RaftMember | None) -> Node:
    """Return the node with its actual role and its Raft membership.

    A promoted node gets its role immediately, so that it can obtain a manager certificate and
    join. A demoted node keeps its role until it has left Raft. If it is promoted again, it must
    first obtain a worker certificate: that is how the node learns that its Raft member was
    removed, and that it has to join as a new member.
    """
    membership = (
        None if member is None else ManagerMember(raft_id=member.raft_id, address=member.address)
    )
    may_promote = NodeRole.MANAGER is node.role or NodeRole.WORKER is node.certificate.role
    is_manager = membership is not None or (node.spec.Role == NodeRole.MANAGER and may_promote)
    return replace(
        node, manager=membership, role=NodeRole.MANAGER if is_manager else NodeRole.WORKER
    )


def choose_certificate_role(node: Node, *, holds_manager_certificate: bool) -> NodeRole:
    """Return the role for a node's next certificate.

    A demoted node may never have stored its worker certificate, as with a failed disk or a lost
    response. It gets another, even if it was promoted since, or it would keep its old Raft log.
    """
    has_missed_demotion = (
        holds_manager_certificate
        and node.manager is None
        and node.certificate.role is NodeRole.WORKER
    )
    return NodeRole.WORKER if has_missed_demotion else node.role


def demote(node: Node) -> Node:
    """Return the node as a worker, after its Raft member was removed.

    The node becomes a worker, even if a user has promoted it again since the removal began.
    """
    return replace(node, manager=None, role=NodeRole.WORKER)


def _should_be_removed(member: RaftMember, nodes: dict[str, Node], leader_id: str) -> bool:
    node = nodes.get(member.node_id)
    if node is None:
        return bool(nodes) and member.node_id != leader_id
    return node.spec.Role == NodeRole.WORKER
