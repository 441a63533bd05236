"""List the swarm-scoped networks."""

from __future__ import annotations

from manager.cluster.env import ClusterEnv
from manager.cluster.networks.render import to_api
from manager.cluster.paging import select_rows
from manager.core.store.tables import NETWORKS
from skep.api.paging import WHOLE_LIST, Page, PageRequest
from skep.api.types.networks import Network


async def list_networks(env: ClusterEnv, request: PageRequest = WHOLE_LIST) -> Page[Network]:
    """Return the swarm-scoped networks. The agent adds its local networks, and applies filters."""
    page = await select_rows(env.store.view(), NETWORKS, lambda _: True, request)
    return page.render(to_api)
