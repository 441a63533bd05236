"""Convert networks to the form that nodes and clients receive."""

from __future__ import annotations

from manager.state.core.node_local import NODE_LOCAL_NETWORKS
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.network import Network
from manager.state.objects.owners import get_owner
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.objects import ObjectVersion
from skep.process.times import to_api_time


def find_network(view: View | Transaction, network_id: str) -> Network | None:
    """Return a network by id: a swarm-scoped network, or a node-local one such as `host`."""
    return NODE_LOCAL_NETWORKS.get(network_id) or view.unfiltered.networks.get(network_id)


def network_to_api(network: Network) -> ClusterNetwork:
    """Return a network in the API's form."""
    return ClusterNetwork(
        ID=network.id,
        Version=ObjectVersion(Index=network.meta.version_index),
        CreatedAt=to_api_time(network.meta.created_ns),
        UpdatedAt=to_api_time(network.meta.updated_ns),
        Spec=network.spec,
        DriverState=network.driver_state,
        IPAMOptions=network.ipam,
        Owner=get_owner(network),
    )
