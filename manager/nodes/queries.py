"""List and inspect nodes."""

from __future__ import annotations

from msgspec.structs import replace

from manager.nodes.filters import NodeFilters
from manager.nodes.render import members_by_node_id, to_api
from manager.orchestrator.drain.core.status import describe_drain
from manager.routing.env import ClusterEnv
from manager.state.core.tables import NODES
from manager.state.paging import select_rows
from manager.state.refs import resolve
from skep.api.filters import Filters
from skep.api.paging import WHOLE_LIST, Page, PageRequest
from skep.api.types.nodes import Node


async def list_nodes(
    env: ClusterEnv, filters: Filters, request: PageRequest = WHOLE_LIST
) -> Page[Node]:
    """Return the nodes that match the filters. Errors: InvalidArgument."""
    node_filters = NodeFilters(filters)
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
