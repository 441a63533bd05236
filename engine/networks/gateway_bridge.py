"""`docker_gwbridge`: the bridge that gives containers on overlay networks external connectivity.

An overlay network has no route to the outside. A container without another external route gets an
endpoint on this bridge, on which inter-container traffic is disabled. Users may create the network
in advance with their own options.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

import structlog
from msgspec.structs import replace

from engine.networks.create import NetworkExists, create
from engine.networks.default_gateway import has_default_route
from engine.networks.dns_names import GWBRIDGE
from engine.networks.driver import EndpointOwner
from engine.networks.endpoint import create_endpoint
from engine.networks.env import NetworksEnv
from engine.networks.record import EndpointRecord, NetworkRecord
from skep.api.errors import Internal
from skep.api.types.networks import EndpointSettings, NetworkCreateRequest

log = structlog.get_logger(__name__)

_OPTION_PREFIX = "com.docker.network.bridge."
_OPTIONS = {
    f"{_OPTION_PREFIX}name": GWBRIDGE,
    f"{_OPTION_PREFIX}enable_icc": "false",
    f"{_OPTION_PREFIX}enable_ip_masquerade": "true",
}


def needs_gwbridge(
    env: NetworksEnv, networks: Sequence[NetworkRecord], endpoints: Sequence[EndpointRecord]
) -> bool:
    """Return whether a container with these endpoints must also join `docker_gwbridge`."""
    is_needed = False
    for network, endpoint in zip(networks, endpoints, strict=True):
        if network.internal:
            continue
        if (endpoint.join or env.drivers.for_network(network)).needs_gwbridge:
            is_needed = True
        elif not network.uses_plugins or has_default_route(endpoint):
            return False
    return is_needed


async def ensure_gwbridge(env: NetworksEnv) -> NetworkRecord:
    """Return the network `docker_gwbridge`; create it if it is missing. Errors: Internal."""
    existing = env.store.find(GWBRIDGE)
    if existing is not None:
        return existing
    try:
        await _create(env, ipv6=env.links.has_ipv6())
    except Internal as error:
        # The host may be unable to forward IPv6, for example in a container.
        log.warning("network.outside_without_ipv6", error=error.message)
        await _create(env, ipv6=False)
    return env.store.get(GWBRIDGE)


async def _create(env: NetworksEnv, *, ipv6: bool) -> None:
    request = NetworkCreateRequest(
        Name=GWBRIDGE, Driver="bridge", EnableIPv6=ipv6, Options=_OPTIONS
    )
    # A concurrent container start may have created the network already.
    with suppress(NetworkExists):
        await create(env, request)


async def create_gwbridge_endpoint(
    env: NetworksEnv, network: NetworkRecord, owner: EndpointOwner, name: str
) -> EndpointRecord:
    """Create an endpoint on `docker_gwbridge`, without DNS names and hidden from inspect.

    Errors:  as `create_endpoint`.
    """
    endpoint = await create_endpoint(env, network, owner, name, EndpointSettings())
    settings = replace(endpoint.settings, DNSNames=None)
    return replace(endpoint, settings=settings, is_hidden=True)
