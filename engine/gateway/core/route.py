"""A service's route on one network, as the proxy of this node serves it."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from api.types.gateway import HttpRoute


class ProxyRoute(Struct, frozen=True, kw_only=True):
    """A route and its targets. Each route has a port of its own in the gateway's sandbox.

    tasks:      the address of each target, by task id.
    addresses:  the gateway's addresses at which the route's port accepts connections.
    is_inside:  its clients are containers on the network; their forwarding headers are kept.
    """

    service_id: str
    http: HttpRoute
    tasks: Mapping[str, str] = {}
    addresses: tuple[str, ...] = ()
    is_inside: bool = False
