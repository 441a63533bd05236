"""Convert stored networks to their API form."""

from __future__ import annotations

from msgspec import UNSET

from manager.state.objects.network import Network
from skep.api.types.networks import IPAM, ConfigReference, IPAMConfig
from skep.api.types.networks import Network as ApiNetwork
from skep.process.times import to_api_time


def to_api(network: Network) -> ApiNetwork:
    """Return a network in its API form, without the `Containers` field."""
    spec, ipam = network.spec, network.ipam or network.spec.IPAMOptions
    driver = ipam.Driver if ipam is not None else None
    return ApiNetwork(
        Name=spec.Name,
        Id=network.id,
        Created=to_api_time(network.meta.created_ns),
        Scope=spec.Scope if spec.Scope == "local" else "swarm",
        Driver=network.driver_state.Name or "overlay",
        EnableIPv6=spec.IPv6Enabled,
        IPAM=IPAM(
            Driver=(driver.Name if driver is not None else "") or "default",
            Options=(driver.Options if driver is not None else None) or None,
            Config=[
                IPAMConfig(
                    Subnet=pool.Subnet or UNSET,
                    IPRange=pool.Range or UNSET,
                    Gateway=pool.Gateway or UNSET,
                )
                for pool in (ipam.Configs if ipam is not None else [])
            ],
        ),
        Internal=spec.Internal,
        Attachable=spec.Attachable,
        Ingress=spec.Ingress,
        ConfigFrom=spec.ConfigFrom or ConfigReference(),
        Options=network.driver_state.Options,
        Labels=spec.Labels,
    )
