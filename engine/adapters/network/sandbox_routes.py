"""Set a sandbox's default routes and policy routing rules.

These functions leave the calling thread in the sandbox's namespace.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Mapping, Sequence
from pathlib import Path

from engine.adapters.network import namespaces, netlink
from engine.adapters.network.netlink_socket import NetlinkError, NetlinkSocket
from engine.ports.network import DefaultRoute

_SOURCE_TABLE = 100
_MAX_DEFAULT_ROUTES = 64


def set_default_routes(path: Path, routes: Sequence[DefaultRoute]) -> None:
    """Replace the default routes of the namespace at `path`. Errors: NetworkFailed."""
    with namespaces.enter_namespace(path, "set the container's default route") as connection:
        for family in (socket.AF_INET, socket.AF_INET6):
            _delete_default_routes(connection, family)
        for route in routes:
            index = socket.if_nametoindex(route.link)
            connection.send(netlink.add_default_route(index, route.gateway))


def route_by_source(path: Path, routes: Mapping[str, DefaultRoute]) -> None:
    """Add a policy routing rule for each source address. Errors: NetworkFailed."""
    ignore = {errno.EEXIST, errno.EOPNOTSUPP, errno.EAFNOSUPPORT}
    with namespaces.enter_namespace(path, "add a routing rule") as connection:
        for source, route in routes.items():
            index = socket.if_nametoindex(route.link)
            connection.send(
                netlink.add_default_route(index, route.gateway, _SOURCE_TABLE),
                netlink.add_source_rule(source, _SOURCE_TABLE),
                ignore=ignore,
            )


def _delete_default_routes(connection: NetlinkSocket, family: int) -> None:
    not_found_errnos = {errno.ESRCH, errno.ENOENT, errno.ENETUNREACH, errno.EAFNOSUPPORT}
    for _ in range(_MAX_DEFAULT_ROUTES):
        try:
            connection.send(netlink.delete_default_route(family))
        except NetlinkError as error:
            if error.errno in not_found_errnos:
                return
            raise
