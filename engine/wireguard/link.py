"""Create and repair the WireGuard interface, with its addresses and routes. All methods block.

Source:  linux/rtnetlink.h, linux/if_link.h, linux/if_addr.h.
"""

from __future__ import annotations

import errno
import hashlib
import socket
import struct
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from typing import Final, NamedTuple

from engine.networks.adapters import netlink
from engine.networks.adapters.host_links import delete_link, link_exists, translate_errors
from engine.networks.adapters.netlink_attributes import pack_attribute, pack_u32
from engine.networks.adapters.netlink_socket import NetlinkError, NetlinkMessage, NetlinkSocket
from engine.networks.adapters.sysctl import write_sysctl
from engine.networks.core.link_names import WIREGUARD_PREFIX
from engine.settings import Settings
from engine.wireguard import userspace
from engine.wireguard.core.addresses import RELAY_SLOTS, get_slot_address, get_slot_subnet
from engine.wireguard.guard import add_guards, remove_guards

_CHANGE, _CREATE, _REPLACE = 0x5, 0x605, 0x505  # NLM_F_REQUEST and NLM_F_ACK, with other flags
_IFLA_MTU, _IFLA_LINKINFO, _INFO_KIND = 4, 18, 1
_IFA_LOCAL = 2
_RTA_DST, _RTA_OIF, _RTA_PREFSRC, _RTA_METRICS, _RTAX_MTU = 1, 4, 7, 8, 2
_TABLE_MAIN, _PROTOCOL_BOOT, _TYPE_UNICAST, _SCOPE_LINK = 254, 3, 1, 253

INTERFACE: Final = "the WireGuard interface"


class LinkLayout(NamedTuple):
    """The node's address, and the slots in which it has one: 0, and those of all relays."""

    address: str
    slots: frozenset[int]
    is_relay: bool


def choose_interface_name(settings: Settings) -> str:
    """Return the interface's name.

    wireguard-go names its control socket after the interface, in a fixed directory. Daemons that
    share a file system have different exec roots, and so get different names.
    """
    if settings.exec_root == Settings().exec_root:
        return f"{WIREGUARD_PREFIX}0"
    return WIREGUARD_PREFIX + hashlib.sha256(bytes(settings.exec_root)).hexdigest()[:8]


class WireGuardLink:
    """The interface in the host's network namespace. Errors: Internal, Unsupported."""

    def __init__(self, settings: Settings) -> None:
        self.name = choose_interface_name(settings)
        self.implementation = ""
        self._directory = settings.exec_root / "wireguard"
        self._cgroup = settings.monitor_cgroup

    def guard(self) -> list[str]:
        """Make WireGuard's addresses unreachable by other interfaces; list what was missing."""
        with _connect("add WireGuard's routing rules") as host:
            return ["the routing rules of WireGuard"] if add_guards(host) else []

    def ensure(self, layout: LinkLayout, link_mtu: int, route_mtu: int) -> list[str]:
        """Bring the interface to the layout, and list the parts that were missing.

        The routes may have a lower MTU than the link, so that probes can find a wider path.
        """
        with (
            translate_errors(f"set up the interface {self.name}"),
            closing(NetlinkSocket()) as host,
        ):
            if not link_exists(self.name):
                self.implementation = ""
                self._create(host)
            link = netlink.parse_link(host.get_link(self.name))
            self.implementation = "kernel" if link.kind == "wireguard" else "wireguard-go"
            with suppress(OSError):  # it only saves the router solicitations
                write_sysctl(f"net/ipv6/conf/{self.name}/disable_ipv6", "1")
            if layout.is_relay:  # this works even if the host does not forward otherwise
                write_sysctl(f"net/ipv4/conf/{self.name}/forwarding", "1")
            if not link.is_up or link.mtu != link_mtu:
                header = netlink.pack_link_header(self.name, is_up=True)
                body = header + pack_attribute(_IFLA_MTU, pack_u32(link_mtu))
                host.send(NetlinkMessage(netlink.NEW_LINK, _CHANGE, body))
            was_complete = _set_addresses_and_routes(host, link.index, layout, route_mtu)
        if not link.is_up:
            return [INTERFACE]
        return [] if was_complete else [f"the addresses and routes of {INTERFACE}"]

    def kill_userspace(self) -> None:
        """Kill wireguard-go, if it runs."""
        with translate_errors("stop wireguard-go"):
            userspace.stop(self._directory, self.name)

    def remove(self) -> None:
        """Remove the interface, and then the guards."""
        with (
            translate_errors(f"remove the interface {self.name}"),
            closing(NetlinkSocket()) as host,
        ):
            userspace.stop(self._directory, self.name)
            delete_link(host, self.name)
            self.implementation = ""
            remove_guards(host)

    def _create(self, host: NetlinkSocket) -> None:
        # `wg` prefers the socket of an earlier wireguard-go to the kernel's interface.
        userspace.stop(self._directory, self.name)
        info = pack_attribute(_IFLA_LINKINFO, pack_attribute(_INFO_KIND, b"wireguard"))
        body = netlink.pack_link_header(self.name) + info
        try:
            host.send(NetlinkMessage(netlink.NEW_LINK, _CREATE, body))
        except NetlinkError as error:
            if error.errno != errno.EOPNOTSUPP:
                raise
            userspace.start(self._directory, self.name, self._cgroup)


@contextmanager
def _connect(action: str) -> Iterator[NetlinkSocket]:
    with translate_errors(action), closing(NetlinkSocket()) as host:
        yield host


def _set_addresses_and_routes(
    host: NetlinkSocket, index: int, layout: LinkLayout, mtu: int
) -> bool:
    """Give the interface an address and a route for each slot; return whether it had them all."""
    sources = {get_slot_subnet(s): get_slot_address(layout.address, s) for s in layout.slots}
    addresses = {f"{source}/32" for source in sources.values()}
    old_addresses = {address for link, address in netlink.list_addresses(host) if link == index}
    # The list also has a host route for each path MTU that the kernel has learned.
    old_routes = {subnet for link, subnet in netlink.list_routes(host) if link == index}
    old_routes &= set(map(get_slot_subnet, (0, *RELAY_SLOTS)))
    host.send(
        *(_add_address(index, address) for address in sorted(addresses - old_addresses)),
        *(_set_route(index, *route, mtu) for route in sources.items()),
        *(netlink.delete_route(index, subnet) for subnet in old_routes - sources.keys()),
        *(netlink.delete_address(index, address) for address in old_addresses - addresses),
    )
    return addresses <= old_addresses and sources.keys() <= old_routes


def _add_address(index: int, address: str) -> NetlinkMessage:
    """Add an address with link scope, which the kernel never picks for another interface."""
    header = struct.pack("=BBBBI", socket.AF_INET, 32, 0, _SCOPE_LINK, index)
    body = header + pack_attribute(_IFA_LOCAL, socket.inet_aton(address.removesuffix("/32")))
    return NetlinkMessage(netlink.NEW_ADDRESS, _CREATE, body)


def _set_route(index: int, subnet: str, source: str, mtu: int) -> NetlinkMessage:
    network, _, prefix = subnet.partition("/")
    header = netlink.RTMSG.pack(
        socket.AF_INET,
        int(prefix),
        0,
        0,
        _TABLE_MAIN,
        _PROTOCOL_BOOT,
        _SCOPE_LINK,
        _TYPE_UNICAST,
        0,
    )
    body = (
        header
        + pack_attribute(_RTA_DST, socket.inet_aton(network))
        + pack_attribute(_RTA_OIF, pack_u32(index))
        + pack_attribute(_RTA_PREFSRC, socket.inet_aton(source))
        + pack_attribute(_RTA_METRICS, pack_attribute(_RTAX_MTU, pack_u32(mtu)))
    )
    return NetlinkMessage(netlink.NEW_ROUTE, _REPLACE, body)
