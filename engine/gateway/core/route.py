"""A service's route on one network, as the proxy of this node serves it."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct, field

from skep.api.types.networking.gateway import HttpRoute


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


def is_for_other_port(old: ProxyRoute | None, new: ProxyRoute | None) -> bool:
    """Return whether a route now leads to another of its service's several ports.

    The route's clients asked for the old port, so they must not follow it. A service's only port
    merely gets a new number.
    """
    if old is None or new is None or old.http.port == new.http.port:
        return False
    return bool(old.http.extra_ports or new.http.extra_ports)
