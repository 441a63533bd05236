"""List nodes."""

from __future__ import annotations

from manager.nodes.filters import NodeFilters
from manager.nodes.render import members_by_node_id, to_api
from manager.routing.env import ClusterEnv
from manager.state.core.tables import NODES
from manager.state.paging import select_rows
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
