"""A service's route on one network, as the proxy of this node serves it."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct, field

from skep.api.types.gateway import HttpRoute


class ProxyRoute(Struct, frozen=True, kw_only=True):
    """A route and its target tasks. Each route has its own port in the gateway's sandbox.

    tasks:                 the address of each target, by task id.
    addresses:             the gateway's addresses on which the route's port accepts connections.
    has_internal_clients:  the clients are containers on the network, so their `Forwarded` and
                           `X-Forwarded-*` headers are trusted.
    """

    service_id: str
    http: HttpRoute
    tasks: Mapping[str, str] = {}
    addresses: tuple[str, ...] = ()
    has_internal_clients: bool = field(default=False, name="is_inside")
