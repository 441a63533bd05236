"""List and inspect nodes, and convert them to their API form."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from manager.orchestrator.drain.core.status import describe_drain, to_drain_status
from manager.raft.core.managers import RaftMember
from manager.routing.env import ClusterEnv
from manager.state.core.tables import NODES
from manager.state.listing import has_labels, has_prefix, parse_label_filters, select_rows
from manager.state.objects.node import Node as StoredNode
from manager.state.refs import resolve
from skep.api.errors import InvalidArgument
from skep.api.filters import Filters
from skep.api.paging import WHOLE_LIST, Page, PageRequest
from skep.api.types.nodes import ManagerStatus, Node, NodeDescription, NodeRole, Reachability
from skep.api.types.objects import ObjectVersion
from skep.api.wire_version import TASK_VERSION, supported_version
from skep.process.times import to_api_time

_SUPPORTED_FILTERS = frozenset({"id", "label", "membership", "name", "node.label", "role"})
_MEMBERSHIPS = frozenset({"accepted", "pending"})
_REACHABILITIES = {
    True: Reachability.REACHABLE,
    False: Reachability.UNREACHABLE,
    None: Reachability.UNKNOWN,
}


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
    if not engine.EngineVersion or supported_version(description) >= TASK_VERSION:
        return description
    annotated = replace(engine, EngineVersion=f"{engine.EngineVersion} (too old for some tasks)")
    return replace(description, Engine=annotated)


def _to_manager_status(member: RaftMember) -> ManagerStatus:
    reachability = _REACHABILITIES[member.is_reachable]
    return ManagerStatus(Leader=member.is_leader, Reachability=reachability, Addr=member.address)


class _NodeFilters:
    """The filters of GET /nodes. Errors: InvalidArgument for filters unknown to Docker."""

    def __init__(self, filters: Filters) -> None:
        filters.check(_SUPPORTED_FILTERS)
        self._ids = filters.get("id", ())
        self._names = filters.get("name", ())
        self._roles = _validate_values("role", filters.get("role", ()), frozenset(NodeRole))
        self._memberships = _validate_values(
            "membership", filters.get("membership", ()), _MEMBERSHIPS
        )
        self._engine_labels = parse_label_filters(filters.get("label", ()))
        self._node_labels = parse_label_filters(filters.get("node.label", ()))

    def matches(self, node: StoredNode) -> bool:
        """Return whether a node matches. The membership of every node is "accepted"."""
        return (
            has_prefix(node.id, self._ids)
            and has_prefix(node.description.Hostname, self._names)
            and (not self._roles or node.spec.Role in self._roles)
            and (not self._memberships or "accepted" in self._memberships)
            and has_labels(node.description.Engine.Labels, self._engine_labels)
            and has_labels(node.spec.Labels, self._node_labels)
        )


async def list_nodes(
    env: ClusterEnv, filters: Filters, request: PageRequest = WHOLE_LIST
) -> Page[Node]:
    """Return the nodes that match the filters. Errors: InvalidArgument."""
    node_filters = _NodeFilters(filters)
    members = members_by_node_id(await env.members.list_from_leader())
    page = await select_rows(env.store.view(), NODES, node_filters.matches, request)
    return page.render(lambda node: to_api(node, members))


async def inspect_node(env: ClusterEnv, ref: str) -> Node:
    """Return the node with this id, host name or id prefix. Errors: NoSuchNode, AmbiguousRef."""
    view = env.store.view()
    node = resolve(NODES, view.nodes, ref)
    rendered = to_api(node, members_by_node_id(await env.members.list_from_leader()))
    if node.drain is None:
        return rendered
    drain, status = describe_drain(view, node), node.status
    if drain.Tasks and not status.Message:  # `docker node inspect` omits the field Drain
        status = replace(status, Message=drain.Message)
    return replace(rendered, Status=status, Drain=drain)


def _validate_values(key: str, values: tuple[str, ...], allowed: frozenset[str]) -> tuple[str, ...]:
    """Return the values in lower case. Errors: InvalidArgument for an unknown value."""
    for value in values:
        if value.lower() not in allowed:
            raise InvalidArgument(f"invalid {key} filter: '{value}'")
    return tuple(value.lower() for value in values)
