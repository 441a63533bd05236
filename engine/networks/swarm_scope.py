"""Node-local instances of non-overlay swarm networks (`--scope swarm`).

An instance is a local network with the swarm network's id. It is created for the node's first
container on the network, and removed when the last container leaves.
"""

from __future__ import annotations

from contextlib import suppress

from msgspec import UNSET
from msgspec.structs import replace

from engine.networks.config_only import ConfigNetworkNotFound, merge_config_from
from engine.networks.create import NetworkIdentity, create_network
from engine.networks.env import NetworksEnv
from engine.networks.record import NetworkRecord
from engine.networks.remove import NetworkInUse, remove
from skep.api.addresses import get_ip_version
from skep.api.errors import Conflict, NoSuchNetwork, SkepError
from skep.api.types.cluster_networks import ClusterNetwork, IPAMOptions
from skep.api.types.networks import IPAM, IPAMConfig, NetworkCreateRequest


class InstanceFailed(Conflict):
    """The node cannot create its instance of a swarm network."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f"cannot create the network {name} on this node: {reason}")


async def ensure_instance(env: NetworksEnv, network: ClusterNetwork) -> None:
    """Create the instance of a swarm network, unless it exists. Errors: InstanceFailed."""
    name = network.Spec.Name
    async with env.store.lock(network.ID):
        if any(record.id == network.ID for record in env.store.unfiltered.all()):
            return
        for record in env.store.unfiltered.all():
            if record.is_instance and record.name == name:  # a stale instance holds the subnet
                await remove_instance(env, record)
        identity = NetworkIdentity(network.ID, network.Owner, is_swarm_copy=True)
        try:
            request = merge_config_from(env, _build_request(network))
            await create_network(env, replace(request, Labels=network.Spec.Labels), identity)
        except ConfigNetworkNotFound as error:
            advice = "create it here with docker network create --config-only"
            raise InstanceFailed(name, f"{error.message}: {advice}") from error
        except SkepError as error:
            raise InstanceFailed(name, error.message) from error


async def remove_instance(env: NetworksEnv, record: NetworkRecord) -> bool:
    """Remove an instance; return False if it is still in use. Errors: Internal."""
    try:
        with suppress(NoSuchNetwork):
            async with env.store.lock(record.id):
                await remove(env, record.id)
    except NetworkInUse:
        return False
    return True


def _build_request(network: ClusterNetwork) -> NetworkCreateRequest:
    spec = network.Spec
    ipam = network.IPAMOptions or spec.IPAMOptions or IPAMOptions()
    versions = {get_ip_version(pool.Subnet) for pool in ipam.Configs}
    pools = [
        IPAMConfig(pool.Subnet, pool.Range or UNSET, pool.Gateway or UNSET) for pool in ipam.Configs
    ]
    return NetworkCreateRequest(
        Name=spec.Name,
        Driver=network.DriverState.Name,
        Options=network.DriverState.Options,
        Internal=spec.Internal,
        Attachable=spec.Attachable,
        EnableIPv4=versions != {6},
        EnableIPv6=spec.IPv6Enabled or 6 in versions,
        IPAM=IPAM(ipam.Driver.Name, ipam.Driver.Options, pools),
        ConfigFrom=spec.ConfigFrom,
    )
