"""The way out for containers on overlay networks: another endpoint, on a bridge of the host.

Overlay networks reach only their members. A container without another way out gets an endpoint on
this bridge, where containers cannot reach one another. Users may create the network beforehand,
with their own options.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

import structlog
from msgspec.structs import replace

from api.errors import Internal
from api.types.networks import EndpointSettings, NetworkCreateRequest
from engine.networks.create import NetworkExists, create
from engine.networks.dns_names import GWBRIDGE
from engine.networks.endpoint import EndpointOwner, create_endpoint
from engine.networks.env import NetworksEnv
from engine.networks.record import EndpointRecord, NetworkRecord

log = structlog.get_logger(__name__)

_BRIDGE = "com.docker.network.bridge."
_OPTIONS = {
    f"{_BRIDGE}name": GWBRIDGE,
    f"{_BRIDGE}enable_icc": "false",
    f"{_BRIDGE}enable_ip_masquerade": "true",
}


def needs_gwbridge(env: NetworksEnv, networks: Sequence[NetworkRecord]) -> bool:
    """Tell whether a container on these networks needs another endpoint to reach the outside."""
    are_closed = [env.drivers.of(each).needs_gwbridge for each in networks if not each.internal]
    return bool(are_closed) and all(are_closed)


async def ensure_gwbridge(env: NetworksEnv) -> NetworkRecord:
    """Return the network for the way out; create it if it is missing. Errors: Internal."""
    known = env.store.find(GWBRIDGE)
    if known is not None:
        return known
    try:
        await _create(env, ipv6=env.links.has_ipv6())
    except Internal as error:
        # The host may be unable to forward IPv6, for example in a container.
        log.warning("network.outside_without_ipv6", error=error.message)
        await _create(env, ipv6=False)
    return env.store.get(GWBRIDGE)


async def _create(env: NetworksEnv, *, ipv6: bool) -> None:
    wanted = NetworkCreateRequest(Name=GWBRIDGE, Driver="bridge", EnableIPv6=ipv6, Options=_OPTIONS)
    # Another container's start may have created it meanwhile.
    with suppress(NetworkExists):
        await create(env, wanted)


async def create_gwbridge_endpoint(
    env: NetworksEnv, network: NetworkRecord, owner: EndpointOwner, name: str
) -> EndpointRecord:
    """Return a hidden endpoint, without names. Errors: those of `create_endpoint`."""
    endpoint = await create_endpoint(env, network, owner, name, EndpointSettings())
    settings = replace(endpoint.settings, DNSNames=None)
    return replace(endpoint, settings=settings, is_hidden=True)
