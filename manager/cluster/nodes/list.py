"""List nodes."""

from __future__ import annotations

from api.filters import Filters
from api.types.nodes import Node
from manager.cluster.env import ClusterEnv
from manager.cluster.nodes.filters import NodeFilters
from manager.cluster.nodes.render import members_by_node_id, to_api


async def list_nodes(env: ClusterEnv, filters: Filters) -> list[Node]:
    """Return the nodes that match the filters. Errors: InvalidArgument."""
    node_filters = NodeFilters(filters)
    members = members_by_node_id(await env.members.list_from_leader())
    return [to_api(node, members) for node in env.store.view().nodes if node_filters.matches(node)]
