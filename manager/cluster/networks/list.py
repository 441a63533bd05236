"""List the swarm-scoped networks."""

from __future__ import annotations

from api.types.networks import Network
from manager.cluster.env import ClusterEnv
from manager.cluster.networks.render import to_api


async def list_networks(env: ClusterEnv) -> list[Network]:
    """Return all swarm-scoped networks. The agent adds its local networks, and applies filters."""
    return [to_api(network) for network in env.store.view().networks]
