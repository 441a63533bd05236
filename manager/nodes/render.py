"""Convert stored nodes to their API form."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from manager.orchestrator.drain.core.status import to_drain_status
from manager.raft.core.managers import RaftMember
from manager.state.objects.node import Node as StoredNode
from skep.api.types.nodes import ManagerStatus, Node, NodeDescription, Reachability
from skep.api.types.objects import ObjectVersion
from skep.api.wire_version import VERSION, supported_version
from skep.process.times import to_api_time


def members_by_node_id(members: Iterable[RaftMember]) -> dict[str, RaftMember]:
    """Return the members by node id."""
    return {member.node_id: member for member in members}


def to_api(node: StoredNode, members: Mapping[str, RaftMember]) -> Node:
    """Return a node, with its manager's status if it is a Raft member."""
    member = members.get(node.id)
    return Node(
        ID=node.id,
        Version=ObjectVersion(Index=node.meta.version_index),
        CreatedAt=to_api_time(node.meta.created_ns),
        UpdatedAt=to_api_time(node.meta.updated_ns),
        Spec=node.spec,
        Description=_with_version_hint(node.description),
        Status=node.status,
        ManagerStatus=None if member is None else _to_manager_status(member),
        Drain=None if node.drain is None else to_drain_status(node.drain),
    )


def _with_version_hint(description: NodeDescription) -> NodeDescription:
    """Append a warning to the engine version if the node is too old for some tasks.

    The engine version is the only free-form text of a node that `docker node ls` shows.
    """
    engine = description.Engine
    if not engine.EngineVersion or supported_version(description) >= VERSION:
        return description
    annotated = replace(engine, EngineVersion=f"{engine.EngineVersion} (too old for some tasks)")
    return replace(description, Engine=annotated)


def _to_manager_status(member: RaftMember) -> ManagerStatus:
    match member.is_reachable:
        case True:
            reachability = Reachability.REACHABLE
        case False:
            reachability = Reachability.UNREACHABLE
        case None:
            reachability = Reachability.UNKNOWN
    return ManagerStatus(Leader=member.is_leader, Reachability=reachability, Addr=member.address)
