"""Watch the host's links, addresses, routes, forwarding and IPsec state through netlink.

Changes are passed to the keeper, the watchdog that repairs this state.

Source:  linux/rtnetlink.h, linux/netconf.h, linux/xfrm.h.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress

from engine.keeper.keeper import Keeper, StateKind
from engine.networks.adapters import netlink
from engine.networks.adapters.netlink_attributes import IFINFOMSG, parse_attributes
from engine.networks.adapters.netlink_watch import (
    INTERFACE_GROUPS,
    OVERFLOW,
    NetlinkWatch,
    Notification,
)
from engine.overlay.adapters.netlink_xfrm import NETLINK_XFRM
from skep.api.types.networking.wireguard import WIREGUARD_BLOCK

_ROUTE_GROUPS = *INTERFACE_GROUPS, 24, 25, 8  # also IPv4 and IPv6 netconf settings, and IPv4 rules
_XFRM_GROUPS = 3, 4  # states and policies
_NEW_NETCONF = 80
_NETCONF_INDEX, _ALL_INTERFACES = 1, struct.pack("=i", -1)
_NETCONFMSG_BYTES, _RTMSG_BYTES = 4, 12  # struct netconfmsg, struct rtmsg
_RTA_DST, _RTA_OIF = 1, 4
_IFF_UP, _NEW_DEVICE_CHANGE_MASK = 1, 0xFFFFFFFF
# XFRM_MSG_DELSA, DELPOLICY, UPDPOLICY, FLUSHSA and FLUSHPOLICY.
_XFRM_CHANGE_TYPES = frozenset({0x11, 0x14, 0x19, 0x1C, 0x1D, OVERFLOW.kind})


class HostWatch:
    """Reads netlink notifications on the event loop. `list_own_links` returns the watched links.

    `get_wireguard_link` returns the name of the WireGuard interface, or "" while it is off.
    """

    def __init__(
        self,
        keeper: Keeper,
        list_own_links: Callable[[], Collection[str]],
        get_wireguard_link: Callable[[], str] = str,
    ) -> None:
        self._get_wireguard_link = get_wireguard_link
        self._keeper = keeper
        self._list_own_links = list_own_links
        self._watches: dict[int, NetlinkWatch] = {}

    def watch_links(self, own_port: int) -> None:
        """Watch links and forwarding, ignoring changes made through netlink port `own_port`."""
        try:
            watch = NetlinkWatch(socket.NETLINK_ROUTE, _ROUTE_GROUPS)
            self._watches[socket.NETLINK_ROUTE] = watch
            watch.ignore(own_port, (netlink.NEW_ADDRESS, netlink.NEW_ROUTE))
        except OSError as error:
            self._keeper.report_unwatched(StateKind.LINKS, str(error))
            return
        watch.start(lambda: self._on_route_changes(watch.read()))

    def watch_ipsec(self) -> None:
        """Watch IPsec. Idempotent. It loads a kernel module, so call it only when IPsec is used."""
        if NETLINK_XFRM in self._watches:
            return
        try:
            watch = self._watches[NETLINK_XFRM] = NetlinkWatch(NETLINK_XFRM, _XFRM_GROUPS)
        except OSError as error:
            self._keeper.report_unwatched(StateKind.IPSEC, str(error))
            return
        watch.start(lambda: self._on_ipsec_changes(watch.read()))
        self._keeper.report_watched(StateKind.IPSEC)

    def close(self) -> None:
        """Close all netlink subscriptions."""
        while self._watches:
            self._watches.popitem()[1].close()

    def _on_route_changes(self, notifications: list[Notification]) -> None:
        has_overflowed = OVERFLOW in notifications
        is_forwarding_changed = has_overflowed or any(map(_is_global_netconf_change, notifications))
        if is_forwarding_changed:
            self._keeper.notify(StateKind.FORWARDING)
        names = set(_iter_disrupted_links(notifications))
        if has_overflowed or (names and not names.isdisjoint(self._list_own_links())):
            self._keeper.notify(StateKind.LINKS)
            self._keeper.notify(StateKind.PARENTS)
        if (link := self._get_wireguard_link()) and (
            is_forwarding_changed or link in names or any(map(_removes_guard, notifications))
        ):
            self._keeper.notify(StateKind.WIREGUARD)

    def _on_ipsec_changes(self, notifications: list[Notification]) -> None:
        if any(notification.kind in _XFRM_CHANGE_TYPES for notification in notifications):
            self._keeper.notify(StateKind.IPSEC)


def _is_global_netconf_change(notification: Notification) -> bool:
    attributes = parse_attributes(notification.payload[_NETCONFMSG_BYTES:])
    return notification.kind == _NEW_NETCONF and (_NETCONF_INDEX, _ALL_INTERFACES) in attributes


def _removes_guard(notification: Notification) -> bool:
    """Return whether a route or a rule for the block of WireGuard addresses was deleted."""
    destination = _RTA_DST, WIREGUARD_BLOCK.network_address.packed
    is_deletion = notification.kind in (netlink.DELETE_ROUTE, netlink.DELETE_RULE)
    return is_deletion and destination in parse_attributes(notification.payload[_RTMSG_BYTES:])


def _iter_disrupted_links(notifications: Iterable[Notification]) -> Iterator[str]:
    """Yield the links that were deleted, detached or set down, or lost an address or a route."""
    indexes: set[bytes] = set()
    for kind, _, payload in notifications:
        # The removal of a port from its bridge is also announced as a deletion.
        if kind == netlink.DELETE_LINK or (kind == netlink.NEW_LINK and _was_set_down(payload)):
            yield netlink.parse_link_name(payload)
        elif kind == netlink.DELETE_ADDRESS:
            indexes.add(payload[4:8])
        elif kind == netlink.DELETE_ROUTE:
            indexes.add(dict(parse_attributes(payload[_RTMSG_BYTES:])).get(_RTA_OIF, bytes(4)))
    for index in indexes:
        with suppress(OSError):  # a deleted link is reported by a separate notification
            yield socket.if_indextoname(struct.unpack("=I", index)[0])


def _was_set_down(payload: bytes) -> bool:
    *_, flags, changed = IFINFOMSG.unpack_from(payload)
    return bool(changed != _NEW_DEVICE_CHANGE_MASK and changed & _IFF_UP and not flags & _IFF_UP)
