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
from engine.networks.dns_names import OUTSIDE
from engine.networks.endpoint import Guest, make_endpoint
from engine.networks.env import NetworksEnv
from engine.networks.record import EndpointRecord, NetworkRecord

log = structlog.get_logger(__name__)

_BRIDGE = "com.docker.network.bridge."
_OPTIONS = {
    f"{_BRIDGE}name": OUTSIDE,
    f"{_BRIDGE}enable_icc": "false",
    f"{_BRIDGE}enable_ip_masquerade": "true",
}


def needs_outside(env: NetworksEnv, networks: Sequence[NetworkRecord]) -> bool:
    """Tell whether a container on these networks needs another endpoint to reach the outside."""
    are_closed = [env.drivers.of(each).is_closed for each in networks if not each.internal]
    return bool(are_closed) and all(are_closed)


async def outside_network(env: NetworksEnv) -> NetworkRecord:
    """Return the network for the way out; create it if it is missing. Errors: Internal."""
    known = env.store.find(OUTSIDE)
    if known is not None:
        return known
    try:
        await _create(env, ipv6=env.links.has_ipv6())
    except Internal as error:
        # The host may be unable to forward IPv6, for example in a container.
        log.warning("network.outside_without_ipv6", error=error.message)
        await _create(env, ipv6=False)
    return env.store.get(OUTSIDE)


async def _create(env: NetworksEnv, *, ipv6: bool) -> None:
    wanted = NetworkCreateRequest(Name=OUTSIDE, Driver="bridge", EnableIPv6=ipv6, Options=_OPTIONS)
    # Another container's start may have created it meanwhile.
    with suppress(NetworkExists):
        await create(env, wanted)


async def outside_endpoint(
    env: NetworksEnv, network: NetworkRecord, guest: Guest, name: str
) -> EndpointRecord:
    """Return a hidden endpoint, without names. Errors: those of `make_endpoint`."""
    endpoint = await make_endpoint(env, network, guest, name, EndpointSettings())
    settings = replace(endpoint.settings, DNSNames=None)
    return replace(endpoint, settings=settings, is_hidden=True)
