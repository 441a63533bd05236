"""Route netlink (rtnetlink): the messages for links, addresses and routes.

The messages are packed by hand because a full netlink library would cost the daemon 20 MB and 0.2 s
at startup, while opening a sandbox needs only seven messages.
Source:  linux/rtnetlink.h, linux/if_link.h, linux/if_addr.h; rtnetlink(7).
"""

from __future__ import annotations

import socket
import struct
from ipaddress import ip_address, ip_interface, ip_network

from msgspec import Struct

from engine.networks.adapters.netlink_attributes import (
    IFINFOMSG,
    pack_attribute,
    pack_mac,
    pack_string,
    pack_u32,
    parse_attributes,
)
from engine.networks.adapters.netlink_socket import GET_LINK, NetlinkMessage, NetlinkSocket

NEW_LINK, DELETE_LINK = 16, 17
NEW_ADDRESS, DELETE_ADDRESS, GET_ADDRESS = 20, 21, 22
NEW_ROUTE, DELETE_ROUTE, GET_ROUTE = 24, 25, 26
NEW_RULE, DELETE_RULE = 32, 33
LOOPBACK_INDEX = 1
# struct rtmsg: family, destination and source prefix lengths, TOS, table, protocol, scope, type,
# flags. The header of a routing rule has the same layout.
RTMSG = struct.Struct("=BBBBBBBBI")

_REQUEST, _ACK = 0x1, 0x4
_CREATE, _EXCLUSIVE = 0x400, 0x200
_CREATE_FLAGS = _REQUEST | _ACK | _CREATE | _EXCLUSIVE
_CHANGE_FLAGS = _REQUEST | _ACK

_ROUTE_CLONED = 0x200  # a path MTU or a redirect that the kernel has learned
_IFLA_ADDRESS, _IFLA_IFNAME, _IFLA_MTU, _IFLA_LINK, _IFLA_MASTER = 1, 3, 4, 5, 10
_IFLA_LINKINFO, _IFLA_GROUP, _IFLA_NET_NS_FD = 18, 27, 28
_INFO_KIND, _INFO_DATA, _INFO_SLAVE_KIND, _INFO_SLAVE_DATA = 1, 2, 4, 5
_VETH_INFO_PEER = 1
_VLAN_ID = 1
# Maps each link kind and mode to the attribute type (IFLA_MACVLAN_MODE or IFLA_IPVLAN_MODE) and
# its packed value. Source: linux/if_link.h
_SUBINTERFACE_MODES = {
    "macvlan": {
        mode: (1, struct.pack("=I", code))
        for mode, code in {"private": 1, "vepa": 2, "bridge": 4, "passthru": 8}.items()
    },
    "ipvlan": {
        mode: (1, struct.pack("=H", code)) for mode, code in {"l2": 0, "l3": 1, "l3s": 2}.items()
    },
}
_BRPORT_MODE, _BRPORT_ISOLATED = 4, 33
_IFA_ADDRESS, _IFA_LOCAL = 1, 2
_IFA_FLAG_NODAD, _IFA_FLAG_PERMANENT = 0x02, 0x80
_RTA_DST, _RTA_OIF, _RTA_GATEWAY = 1, 4, 5
_FRA_SRC, _FRA_PRIORITY, _RULE_TO_TABLE = 2, 6, 1
_IFF_UP = 1
_TABLE_MAIN, _PROTOCOL_BOOT, _TYPE_UNICAST, _SCOPE_LINK = 254, 3, 1, 253
_ANY_SCOPE = 255


class LinkInfo(Struct, frozen=True):
    """A network interface, as the kernel reports it.

    master:  the index of its bridge, or 0 if it has none.
    flags:   the IFF_* flags.
    kind:    bridge, veth, vlan and so on, or "" for a physical device.
    mac:     its MAC address, or "" if it has none.
    """

    index: int
    name: str
    master: int
    flags: int = 0
    kind: str = ""
    mac: str = ""
    mtu: int = 0

    @property
    def is_up(self) -> bool:
        """Whether the interface is administratively up."""
        return bool(self.flags & _IFF_UP)


def add_bridge(name: str, mac: str, mtu: int) -> NetlinkMessage:
    """Create a bridge and set it up. A fixed MAC keeps it from changing as ports are added."""
    kind = pack_attribute(_INFO_KIND, b"bridge")
    body = (
        pack_link_header(name, is_up=True)
        + pack_attribute(_IFLA_ADDRESS, pack_mac(mac))
        + pack_attribute(_IFLA_MTU, pack_u32(mtu))
        + pack_attribute(_IFLA_LINKINFO, kind)
    )
    return NetlinkMessage(NEW_LINK, _CREATE_FLAGS, body)


def add_veth(
    name: str, bridge_index: int, peer: str, peer_mac: str, mtu: int, namespace_fd: int
) -> NetlinkMessage:
    """Create a veth pair.

    `name` is added to the bridge and set up. `peer` is created in the namespace and stays down.
    """
    peer_attributes = (
        pack_link_header(peer)
        + pack_attribute(_IFLA_ADDRESS, pack_mac(peer_mac))
        + pack_attribute(_IFLA_MTU, pack_u32(mtu))
        + pack_attribute(_IFLA_NET_NS_FD, pack_u32(namespace_fd))
    )
    info = pack_attribute(_INFO_KIND, b"veth") + pack_attribute(
        _INFO_DATA, pack_attribute(_VETH_INFO_PEER, peer_attributes)
    )
    body = (
        pack_link_header(name, is_up=True)
        + pack_attribute(_IFLA_MTU, pack_u32(mtu))
        + pack_attribute(_IFLA_MASTER, pack_u32(bridge_index))
        + pack_attribute(_IFLA_LINKINFO, info)
    )
    return NetlinkMessage(NEW_LINK, _CREATE_FLAGS, body)


def add_subinterface(
    kind: str, mode: str, parent_index: int, name: str, mac: str, mtu: int, namespace_fd: int
) -> NetlinkMessage:
    """Create a macvlan or ipvlan subinterface in the given namespace, and leave it down.

    If `mac` is "" or `mtu` is 0, the kernel chooses the value.
    """
    mode_attribute, mode_value = _SUBINTERFACE_MODES[kind][mode]
    info = pack_attribute(_INFO_KIND, kind.encode()) + pack_attribute(
        _INFO_DATA, pack_attribute(mode_attribute, mode_value)
    )
    body = (
        pack_link_header(name)
        + (pack_attribute(_IFLA_ADDRESS, pack_mac(mac)) if mac else b"")
        + (pack_attribute(_IFLA_MTU, pack_u32(mtu)) if mtu else b"")
        + pack_attribute(_IFLA_LINK, pack_u32(parent_index))
        + pack_attribute(_IFLA_NET_NS_FD, pack_u32(namespace_fd))
        + pack_attribute(_IFLA_LINKINFO, info)
    )
    return NetlinkMessage(NEW_LINK, _CREATE_FLAGS, body)


def add_vlan(name: str, parent_index: int, vlan_id: int) -> NetlinkMessage:
    """Create a VLAN subinterface and set it up."""
    data = pack_attribute(_VLAN_ID, struct.pack("=H", vlan_id))
    info = pack_attribute(_INFO_KIND, b"vlan") + pack_attribute(_INFO_DATA, data)
    body = (
        pack_link_header(name, is_up=True)
        + pack_attribute(_IFLA_LINK, pack_u32(parent_index))
        + pack_attribute(_IFLA_LINKINFO, info)
    )
    return NetlinkMessage(NEW_LINK, _CREATE_FLAGS, body)


def add_dummy(name: str) -> NetlinkMessage:
    """Create a dummy interface and set it up."""
    body = pack_link_header(name, is_up=True) + pack_attribute(
        _IFLA_LINKINFO, pack_attribute(_INFO_KIND, b"dummy")
    )
    return NetlinkMessage(NEW_LINK, _CREATE_FLAGS, body)


def set_bridge_port_flags(name: str, *, hairpin: bool, isolated: bool) -> NetlinkMessage:
    """Set the hairpin and isolated flags of a bridge port."""
    data = pack_attribute(_BRPORT_MODE, bytes([hairpin])) + pack_attribute(
        _BRPORT_ISOLATED, bytes([isolated])
    )
    info = pack_attribute(_INFO_SLAVE_KIND, b"bridge") + pack_attribute(_INFO_SLAVE_DATA, data)
    body = pack_link_header(name) + pack_attribute(_IFLA_LINKINFO, info)
    return NetlinkMessage(NEW_LINK, _CHANGE_FLAGS, body)


def set_group(name: str, group: int) -> NetlinkMessage:
    """Put an interface into a group, which firewall rules can match."""
    body = pack_link_header(name) + pack_attribute(_IFLA_GROUP, pack_u32(group))
    return NetlinkMessage(NEW_LINK, _CHANGE_FLAGS, body)


def set_up(index: int) -> NetlinkMessage:
    """Set an interface up."""
    return NetlinkMessage(NEW_LINK, _CHANGE_FLAGS, IFINFOMSG.pack(0, 0, index, _IFF_UP, _IFF_UP))


def set_master(name: str, bridge_index: int) -> NetlinkMessage:
    """Add an interface to a bridge, and set it up."""
    body = pack_link_header(name, is_up=True) + pack_attribute(_IFLA_MASTER, pack_u32(bridge_index))
    return NetlinkMessage(NEW_LINK, _CHANGE_FLAGS, body)


def move_link(index: int, name: str, mac: str, namespace_fd: int) -> NetlinkMessage:
    """Move an interface to a namespace, which sets it down, and rename it. `mac` is optional."""
    body = (
        pack_link_header(name, index=index)
        + (pack_attribute(_IFLA_ADDRESS, pack_mac(mac)) if mac else b"")
        + pack_attribute(_IFLA_NET_NS_FD, pack_u32(namespace_fd))
    )
    return NetlinkMessage(NEW_LINK, _CHANGE_FLAGS, body)


def rename_link(index: int, name: str) -> NetlinkMessage:
    """Rename an interface that is down."""
    body = pack_link_header(name, index=index)
    return NetlinkMessage(NEW_LINK, _CHANGE_FLAGS, body)


def delete_link(name: str) -> NetlinkMessage:
    """Delete an interface. Deleting a veth removes both ends."""
    body = pack_link_header(name)
    return NetlinkMessage(DELETE_LINK, _CHANGE_FLAGS, body)


def add_address(index: int, address: str) -> NetlinkMessage:
    """Add an address in CIDR form to an interface, without IPv6 duplicate address detection."""
    return NetlinkMessage(NEW_ADDRESS, _CREATE_FLAGS, _pack_address_body(index, address))


def delete_address(index: int, address: str) -> NetlinkMessage:
    """Remove an address, in CIDR form, from an interface."""
    return NetlinkMessage(DELETE_ADDRESS, _CHANGE_FLAGS, _pack_address_body(index, address))


def add_default_route(index: int, gateway: str, table: int = _TABLE_MAIN) -> NetlinkMessage:
    """Add a default route to the gateway, over this interface."""
    family, packed = get_family(gateway), ip_address(gateway).packed
    header = RTMSG.pack(family, 0, 0, 0, table, _PROTOCOL_BOOT, 0, _TYPE_UNICAST, 0)
    body = header + pack_attribute(_RTA_GATEWAY, packed) + pack_attribute(_RTA_OIF, pack_u32(index))
    return NetlinkMessage(NEW_ROUTE, _CREATE_FLAGS, body)


def add_source_rule(source: str, table: int) -> NetlinkMessage:
    """Add a policy routing rule (`ip rule add from SOURCE table TABLE`)."""
    packed = ip_address(source).packed
    header = RTMSG.pack(get_family(source), 0, 8 * len(packed), 0, table, 0, 0, _RULE_TO_TABLE, 0)
    body = (
        header + pack_attribute(_FRA_SRC, packed) + pack_attribute(_FRA_PRIORITY, pack_u32(table))
    )
    return NetlinkMessage(NEW_RULE, _CREATE_FLAGS, body)


def add_onlink_route(index: int, subnet: str) -> NetlinkMessage:
    """Add a route to a directly connected subnet, in CIDR form, over this interface."""
    scope = _SCOPE_LINK if ip_network(subnet).version == 4 else 0
    body = _pack_route_body(index, subnet, _PROTOCOL_BOOT, scope, _TYPE_UNICAST)
    return NetlinkMessage(NEW_ROUTE, _CREATE_FLAGS, body)


def add_route(index: int, subnet: str, next_hop: str) -> NetlinkMessage:
    """Add a route to a subnet, in CIDR form, through a router on this interface."""
    network, family = ip_network(subnet), get_family(next_hop)
    header = RTMSG.pack(
        family, network.prefixlen, 0, 0, _TABLE_MAIN, _PROTOCOL_BOOT, 0, _TYPE_UNICAST, 0
    )
    body = (
        header
        + pack_attribute(_RTA_DST, network.network_address.packed)
        + pack_attribute(_RTA_GATEWAY, ip_address(next_hop).packed)
        + pack_attribute(_RTA_OIF, pack_u32(index))
    )
    return NetlinkMessage(NEW_ROUTE, _CREATE_FLAGS, body)


def delete_route(index: int, subnet: str) -> NetlinkMessage:
    """Remove the route to a subnet, in CIDR form, over this interface."""
    body = _pack_route_body(index, subnet, protocol=0, scope=_ANY_SCOPE, kind=0)
    return NetlinkMessage(DELETE_ROUTE, _CHANGE_FLAGS, body)


def delete_default_route(family: int) -> NetlinkMessage:
    """Remove the first default route of a family, AF_INET or AF_INET6."""
    header = RTMSG.pack(family, 0, 0, 0, _TABLE_MAIN, 0, 0, 0, 0)
    return NetlinkMessage(DELETE_ROUTE, _CHANGE_FLAGS, header)


def list_links(connection: NetlinkSocket) -> list[LinkInfo]:
    """Return every interface of the socket's namespace."""
    return list(map(parse_link, connection.dump(GET_LINK, IFINFOMSG.pack(0, 0, 0, 0, 0))))


def parse_link(payload: bytes) -> LinkInfo:
    """Parse the kernel's description of an interface."""
    attributes = dict(parse_attributes(payload[IFINFOMSG.size :]))
    index = struct.unpack_from("=i", payload, 4)[0]
    master = struct.unpack("=I", attributes.get(_IFLA_MASTER, b"\0\0\0\0"))[0]
    flags = struct.unpack_from("=I", payload, 8)[0]
    info = dict(parse_attributes(attributes.get(_IFLA_LINKINFO, b"")))
    kind = info.get(_INFO_KIND, b"").rstrip(b"\0").decode()
    mac = attributes.get(_IFLA_ADDRESS, b"").hex(":")
    mtu = struct.unpack("=I", attributes.get(_IFLA_MTU, b"\0\0\0\0"))[0]
    return LinkInfo(index, parse_link_name(payload), master, flags, kind, mac, mtu)


def parse_link_name(payload: bytes) -> str:
    """Return an interface's name without parsing the roughly fifty attributes that follow it."""
    attributes = parse_attributes(payload[IFINFOMSG.size :])
    name = next(value for kind, value in attributes if kind == _IFLA_IFNAME)
    return name.rstrip(b"\0").decode(errors="replace")


def list_addresses(connection: NetlinkSocket) -> list[tuple[int, str]]:
    """Return (interface index, address in CIDR form) for each address in the namespace."""
    addresses = []
    for payload in connection.dump(GET_ADDRESS, struct.pack("=BBBBI", 0, 0, 0, 0, 0)):
        _, prefix, _, _, index = struct.unpack_from("=BBBBI", payload)
        attributes = dict(parse_attributes(payload[8:]))
        packed = attributes.get(_IFA_LOCAL) or attributes[_IFA_ADDRESS]
        addresses.append((index, f"{ip_address(packed)}/{prefix}"))
    return addresses


def list_routes(connection: NetlinkSocket) -> list[tuple[int, str]]:
    """Return (interface index, destination CIDR) for the main table's non-default routes."""
    routes = []
    for payload in connection.dump(GET_ROUTE, bytes(RTMSG.size)):
        prefix, table = payload[1], payload[4]
        attributes = dict(parse_attributes(payload[12:]))
        if table == _TABLE_MAIN and prefix and _RTA_DST in attributes:
            index = struct.unpack("=I", attributes.get(_RTA_OIF, b"\0\0\0\0"))[0]
            routes.append((index, f"{ip_address(attributes[_RTA_DST])}/{prefix}"))
    return routes


def list_unicast_destinations(connection: NetlinkSocket) -> list[str]:
    """Return non-default route destinations from all tables, since VPNs use separate tables."""
    destinations = []
    for payload in connection.dump(GET_ROUTE, bytes(RTMSG.size)):
        family, prefix, *_, kind, flags = RTMSG.unpack_from(payload)
        is_route = kind == _TYPE_UNICAST and not flags & _ROUTE_CLONED
        if is_route and prefix and family in {socket.AF_INET, socket.AF_INET6}:
            packed = dict(parse_attributes(payload[12:]))[_RTA_DST]
            destinations.append(f"{ip_address(packed)}/{prefix}")
    return destinations


def pack_link_header(name: str, *, index: int = 0, is_up: bool = False) -> bytes:
    """Return the start of a link message: its ifinfomsg and the interface's name."""
    flags = _IFF_UP if is_up else 0
    return IFINFOMSG.pack(0, 0, index, flags, flags) + pack_attribute(
        _IFLA_IFNAME, pack_string(name)
    )


def _pack_route_body(index: int, subnet: str, protocol: int, scope: int, kind: int) -> bytes:
    network = ip_network(subnet)
    address = network.network_address
    family = get_family(str(address))
    header = RTMSG.pack(family, network.prefixlen, 0, 0, _TABLE_MAIN, protocol, scope, kind, 0)
    destination = pack_attribute(_RTA_DST, address.packed)
    return header + destination + pack_attribute(_RTA_OIF, pack_u32(index))


def _pack_address_body(index: int, address: str) -> bytes:
    interface = ip_interface(address)
    packed = interface.ip.packed
    flags = _IFA_FLAG_PERMANENT if interface.version == 4 else _IFA_FLAG_NODAD
    header = struct.pack(
        "=BBBBI", get_family(str(interface.ip)), interface.network.prefixlen, flags, 0, index
    )
    return header + pack_attribute(_IFA_LOCAL, packed) + pack_attribute(_IFA_ADDRESS, packed)


def get_family(address: str) -> int:
    """Return the socket family of an IP address."""
    return socket.AF_INET if ip_address(address).version == 4 else socket.AF_INET6
