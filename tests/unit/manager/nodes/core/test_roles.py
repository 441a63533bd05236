"""Reconciling Raft membership and node roles with the desired roles."""

from __future__ import annotations

from msgspec.structs import replace

from manager.nodes.core.roles import (
    RemoveMember,
    TransferLeadership,
    UpdateNode,
    demote,
    plan,
    reconcile_role,
)
from manager.raft.core.managers import RaftMember
from manager.state.objects.node import IssuanceState, Node, NodeCertificate
from skep.api.types.nodes import NodeRole
from tests.fakes.membership import member
from tests.fakes.small_cluster import manager_node, worker_node


def _with_desired_role(node: Node, role: str) -> Node:
    return replace(node, spec=replace(node.spec, Role=role))


def _three_managers() -> tuple[list[Node], list[RaftMember]]:
    return [manager_node(n) for n in (1, 2, 3)], [member(n, f"m{n}") for n in (1, 2, 3)]


def test_plan_is_empty_when_roles_match() -> None:
    nodes, members = _three_managers()

    assert plan([*nodes, worker_node(1)], members, "m1") == []


def test_promoted_node_gets_the_manager_role_immediately() -> None:
    """It needs the role to get a manager's certificate, and the certificate to join."""
    node = _with_desired_role(worker_node(1), "manager")
    nodes, members = _three_managers()

    assert plan([*nodes, node], members, "m1") == [UpdateNode("w1")]
    assert NodeRole.MANAGER is reconcile_role(node, None).role


def test_repromoted_node_must_get_a_worker_certificate_first() -> None:
    """Otherwise it would continue with the log of a removed member."""
    certificate = NodeCertificate(role=NodeRole.MANAGER, state=IssuanceState.ISSUED)
    demoted = demote(
        replace(_with_desired_role(manager_node(2), "worker"), certificate=certificate)
    )

    promoted = _with_desired_role(demoted, "manager")

    assert NodeRole.WORKER is reconcile_role(promoted, None).role
    renewed = replace(promoted, certificate=replace(certificate, role=NodeRole.WORKER))
    assert NodeRole.MANAGER is reconcile_role(renewed, None).role


def test_demoted_manager_leaves_raft_before_its_role_changes() -> None:
    nodes, members = _three_managers()
    nodes[1] = _with_desired_role(nodes[1], "worker")

    assert plan(nodes, members, "m1") == [RemoveMember(2, "m2")]
    assert NodeRole.MANAGER is reconcile_role(nodes[1], members[1]).role
    assert plan(nodes, [members[0], members[2]], "m1") == [UpdateNode("m2")]
    after = reconcile_role(nodes[1], None)
    assert (after.role, after.manager) == (NodeRole.WORKER, None)


def test_demoted_leader_transfers_leadership_first() -> None:
    nodes, members = _three_managers()
    nodes[0] = _with_desired_role(nodes[0], "worker")

    assert plan(nodes, members, "m1") == [TransferLeadership()]


def test_members_are_removed_one_at_a_time_and_the_leader_last() -> None:
    nodes, members = _three_managers()
    nodes = [
        _with_desired_role(nodes[0], "worker"),
        _with_desired_role(nodes[1], "worker"),
        nodes[2],
    ]

    assert plan(nodes, members, "m1") == [RemoveMember(2, "m2")]


def test_member_is_not_removed_if_that_would_lose_the_quorum() -> None:
    nodes, members = _three_managers()
    nodes[1] = _with_desired_role(nodes[1], "worker")
    members[2] = replace(members[2], is_reachable=False)

    assert plan(nodes, members, "m1") == []


def test_member_without_a_node_is_removed() -> None:
    """Its node was removed while it joined."""
    nodes, members = _three_managers()

    assert plan(nodes, [*members, member(4, "ghost")], "m1") == [RemoveMember(4, "ghost")]


def test_first_manager_is_kept_before_any_node_exists() -> None:
    """Right after the first election, the leader's own node object does not exist yet."""
    assert plan([], [member(1, "m1")], "m1") == []


def test_raft_membership_is_recorded_on_the_node() -> None:
    node = replace(manager_node(1), manager=None)

    assert plan([node], [member(1, "m1")], "m1") == [UpdateNode("m1")]
