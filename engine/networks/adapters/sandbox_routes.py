"""Set a sandbox's default routes, its policy routing rules, and the MTU of its routes.

These functions leave the calling thread in the sandbox's namespace.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Mapping, Sequence
from pathlib import Path

from engine.networks.adapters import namespaces, netlink
from engine.networks.adapters.host_links import link_exists
from engine.networks.adapters.namespaces import enter_namespace
from engine.networks.adapters.netlink import GET_ROUTE, NEW_ROUTE, RTMSG
from engine.networks.adapters.netlink_attributes import pack_attribute, pack_u32, parse_attributes
from engine.networks.adapters.netlink_socket import NetlinkError, NetlinkMessage, NetlinkSocket
from engine.networks.ports.network import DefaultRoute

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


# Set the MTU of the routes that use one of a sandbox's interfaces.
#
# Source:  linux/rtnetlink.h (struct rtmsg, RTA_METRICS, RTAX_*).

_REPLACE_FLAGS = 0x1 | 0x4 | 0x100  # request, acknowledge, replace
_TYPE_UNICAST = 1
_ON_LINK, _CLONED = 0x4, 0x200
_DST, _OIF, _GATEWAY, _PRIORITY, _PREFSRC, _METRICS, _TABLE = 1, 4, 5, 6, 7, 8, 15
_KEPT_ATTRIBUTES = (_DST, _OIF, _GATEWAY, _PRIORITY, _PREFSRC, _TABLE)
_METRIC_LOCK, _METRIC_MTU = 1, 2
_VERSIONS: dict[int, int] = {socket.AF_INET: 4, socket.AF_INET6: 6}
_LINK_LOCAL_PREFIX = b"\xfe\x80"


def set_route_mtu(path: Path, link: str, mtus: Mapping[int, int], *, may_increase: bool) -> None:
    """Set the MTU of a link's routes per IP version; 0 means the link's MTU.

    An MTU that is already set is only lowered, unless `may_increase` is true.
    Errors:  Internal.
    """
    with enter_namespace(path, f"set the MTU of the routes over {link}") as connection:
        if not link_exists(link):  # a privileged container may have renamed it
            return
        index = pack_u32(connection.index_of(link))
        messages = [
            message
            for route in connection.dump(GET_ROUTE, bytes(RTMSG.size))
            if (message := _build_mtu_update(route, index, mtus, may_increase=may_increase))
            is not None
        ]
        for message in messages:
            connection.send(message)


def _build_mtu_update(
    route: bytes, index: bytes, mtus: Mapping[int, int], *, may_increase: bool
) -> NetlinkMessage | None:
    """Return a message to replace a route, or None if it needs no change or uses another link."""
    family, *middle, kind, flags = RTMSG.unpack_from(route)
    attributes = dict(parse_attributes(route[RTMSG.size :]))
    version = _VERSIONS.get(family)
    if version is None or kind != _TYPE_UNICAST or flags & _CLONED or attributes.get(_OIF) != index:
        return None
    if version == 6 and attributes.get(_DST, b"").startswith(_LINK_LOCAL_PREFIX):
        return None  # all links have this route, and the kernel could replace the wrong one
    metrics = dict(parse_attributes(attributes.get(_METRICS, b"")))
    (current_mtu,) = struct.unpack("=I", metrics.pop(_METRIC_MTU, pack_u32(0)))
    mtu = mtus[version]
    if mtu == current_mtu or (current_mtu and not may_increase and not 0 < mtu < current_mtu):
        return None
    metrics.pop(_METRIC_LOCK, None)
    if mtu:
        metrics[_METRIC_MTU] = pack_u32(mtu)
    if mtu and version == 6:  # IPv6 forwarding (in the ingress sandbox) ignores an unlocked MTU
        metrics[_METRIC_LOCK] = pack_u32(1 << _METRIC_MTU)
    kept = {key: attributes[key] for key in _KEPT_ATTRIBUTES if key in attributes}
    if metrics:
        kept[_METRICS] = _pack_attributes(metrics)
    header = RTMSG.pack(family, *middle, kind, flags & _ON_LINK)
    return NetlinkMessage(NEW_ROUTE, _REPLACE_FLAGS, header + _pack_attributes(kept))


def _pack_attributes(attributes: Mapping[int, bytes]) -> bytes:
    return b"".join(pack_attribute(key, value) for key, value in attributes.items())
