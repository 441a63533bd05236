"""List the swarm-scoped networks."""

from __future__ import annotations

from manager.networks.render import to_api
from manager.routing.env import ClusterEnv
from manager.state.core.tables import NETWORKS
from manager.state.paging import select_rows
from skep.api.paging import WHOLE_LIST, Page, PageRequest
from skep.api.types.networks import Network


async def list_networks(env: ClusterEnv, request: PageRequest = WHOLE_LIST) -> Page[Network]:
    """Return the swarm-scoped networks. The agent adds its local networks, and applies filters."""
    page = await select_rows(env.store.view(), NETWORKS, lambda _: True, request)
    return page.render(to_api)
