"""A cluster and networks for the allocator's tests."""

from __future__ import annotations

from manager.state.objects.cluster import Cluster
from manager.state.objects.network import Network
from skep.api.types.cluster_networks import ClusterIPAMConfig, IPAMOptions, NetworkSpec

CLUSTER = Cluster(id="c1", address_pools=["10.0.0.0/8"], subnet_size=24)


def new_network(name: str, *subnets: str, **fields: object) -> Network:
    """Return a network without allocations."""
    configs = [ClusterIPAMConfig(Subnet=subnet) for subnet in subnets]
    ipam = IPAMOptions(Configs=configs) if configs else None
    return Network(id=name, spec=NetworkSpec(Name=name, IPAMOptions=ipam, **fields))  # type: ignore[arg-type]  # the caller names fields
