"""The netlink messages that overlay networks need: VXLAN devices, forwarding and neighbours.

Source:  linux/if_link.h (IFLA_VXLAN_*, IFLA_BRPORT_*), linux/neighbour.h.
"""

from __future__ import annotations

import errno
import socket
import struct
from ipaddress import ip_address

from msgspec import Struct

from engine.adapters.network.netlink import NEW_LINK, set_master
from engine.adapters.network.netlink_attributes import (
    LINK,
    attribute,
    attributes,
    mac_bytes,
    string,
    u32,
)
from engine.adapters.network.netlink_socket import GET_LINK, NetlinkMessage, NetlinkSocket
from engine.core.overlay.overlay import Key

NOT_FOUND_ERRNOS = frozenset({errno.ENOENT, errno.ESRCH, errno.ENODEV})
"""The kernel's errors for the deletion of missing entries."""

NEW_NEIGHBOUR, DELETE_NEIGHBOUR, GET_NEIGHBOUR = 28, 29, 30

_REQUEST, _ACK, _REPLACE, _EXCLUSIVE, _CREATE = 0x1, 0x4, 0x100, 0x200, 0x400
_IFLA_IFNAME, _IFLA_MTU, _IFLA_LINKINFO, _IFLA_NET_NS_FD = 3, 4, 18, 28
_INFO_KIND, _INFO_DATA, _INFO_SLAVE_KIND, _INFO_SLAVE_DATA = 1, 2, 4, 5
_VXLAN_ID, _VXLAN_LOCAL, _VXLAN_LEARNING, _VXLAN_PROXY = 1, 4, 7, 11
_VXLAN_PORT, _VXLAN_LOCAL6 = 15, 17
_BR_MCAST_SNOOPING = 23
_BRPORT_LEARNING, _BRPORT_UNICAST_FLOOD = 8, 9

_NEIGHBOUR = struct.Struct("=BxxxiHBB")
_AF_BRIDGE = 7
_NDA_DST, _NDA_LLADDR = 1, 2
_NTF_SELF, _NTF_MASTER = 0x02, 0x04
_NUD_REACHABLE, _NUD_NOARP, _NUD_PERMANENT = 0x02, 0x40, 0x80
# The bridge treats this state as static and the VXLAN device as valid, so the entry never expires.
_STATIC = _NUD_NOARP | _NUD_REACHABLE
_IP_FAMILIES = (socket.AF_INET, socket.AF_INET6)


class TunnelInfo(Struct, frozen=True):
    """An existing VXLAN device; `local` is "" if it has no source address."""

    index: int
    name: str
    vni: int
    port: int
    local: str


def add_vxlan(
    name: str, vni: int, local: str, port: int, mtu: int, namespace_fd: int
) -> NetlinkMessage:
    """Create a VXLAN device in the given namespace, and leave it down.

    Its UDP socket stays in the caller's namespace.
    """
    address = ip_address(local)
    data = (
        attribute(_VXLAN_ID, u32(vni))
        + attribute(_VXLAN_LOCAL if address.version == 4 else _VXLAN_LOCAL6, address.packed)
        + attribute(_VXLAN_LEARNING, b"\0")
        + attribute(_VXLAN_PROXY, b"\1")
        + attribute(_VXLAN_PORT, struct.pack(">H", port))
    )
    info = attribute(_INFO_KIND, b"vxlan") + attribute(_INFO_DATA, data)
    body = (
        LINK.pack(0, 0, 0, 0, 0)
        + attribute(_IFLA_IFNAME, string(name))
        + attribute(_IFLA_MTU, u32(mtu))
        + attribute(_IFLA_NET_NS_FD, u32(namespace_fd))
        + attribute(_IFLA_LINKINFO, info)
    )
    return NetlinkMessage(NEW_LINK, _REQUEST | _ACK | _CREATE | _EXCLUSIVE, body)


def add_bridge_port(name: str, bridge_index: int) -> list[NetlinkMessage]:
    """Add a link to the bridge and set it up, with learning and unicast flooding disabled."""
    data = attribute(_BRPORT_LEARNING, b"\0") + attribute(_BRPORT_UNICAST_FLOOD, b"\0")
    info = attribute(_INFO_SLAVE_KIND, b"bridge") + attribute(_INFO_SLAVE_DATA, data)
    body = (
        LINK.pack(0, 0, 0, 0, 0)
        + attribute(_IFLA_IFNAME, string(name))
        + attribute(_IFLA_LINKINFO, info)
    )
    return [set_master(name, bridge_index), NetlinkMessage(NEW_LINK, _REQUEST | _ACK, body)]


def disable_snooping(bridge: str) -> NetlinkMessage:
    """Disable multicast snooping, so that neighbour discovery works without memberships."""
    data = attribute(_BR_MCAST_SNOOPING, b"\0")
    info = attribute(_INFO_KIND, b"bridge") + attribute(_INFO_DATA, data)
    body = (
        LINK.pack(0, 0, 0, 0, 0)
        + attribute(_IFLA_IFNAME, string(bridge))
        + attribute(_IFLA_LINKINFO, info)
    )
    return NetlinkMessage(NEW_LINK, _REQUEST | _ACK, body)


def forward_to_node(tunnel_index: int, mac: str, node: str) -> list[NetlinkMessage]:
    """Add the FDB entries that send frames for this MAC through the tunnel to a node."""
    return [
        _fdb_entry(tunnel_index, _STATIC, _NTF_SELF, mac, node),
        forward_to_port(tunnel_index, mac),
    ]


def forward_to_port(port_index: int, mac: str) -> NetlinkMessage:
    """Add a static FDB entry for this MAC on a bridge port."""
    return _fdb_entry(port_index, _STATIC, _NTF_MASTER, mac)


def delete_forwarding(tunnel_index: int, mac: str) -> list[NetlinkMessage]:
    """Undo `forward_to_node`."""
    return [
        NetlinkMessage(
            DELETE_NEIGHBOUR,
            _REQUEST | _ACK,
            _NEIGHBOUR.pack(_AF_BRIDGE, tunnel_index, 0, flag, 0)
            + attribute(_NDA_LLADDR, mac_bytes(mac)),
        )
        for flag in (_NTF_SELF, _NTF_MASTER)
    ]


def set_neighbour(tunnel_index: int, address: str, mac: str) -> NetlinkMessage:
    """Have the tunnel answer ARP and neighbour discovery for an address."""
    body = _neighbour_header(tunnel_index, address) + attribute(_NDA_LLADDR, mac_bytes(mac))
    return NetlinkMessage(NEW_NEIGHBOUR, _REQUEST | _ACK | _CREATE | _REPLACE, body)


def delete_neighbour(tunnel_index: int, address: str) -> NetlinkMessage:
    """Undo `set_neighbour`."""
    return NetlinkMessage(
        DELETE_NEIGHBOUR, _REQUEST | _ACK, _neighbour_header(tunnel_index, address)
    )


def tunnels(connection: NetlinkSocket) -> list[TunnelInfo]:
    """Return the VXLAN devices of the socket's namespace."""
    entries = []
    for payload in connection.dump(GET_LINK, LINK.pack(0, 0, 0, 0, 0)):
        parts = dict(attributes(payload[LINK.size :]))
        info = dict(attributes(parts.get(_IFLA_LINKINFO, b"")))
        if info.get(_INFO_KIND, b"").rstrip(b"\0") != b"vxlan":
            continue
        data = dict(attributes(info[_INFO_DATA]))
        local = data.get(_VXLAN_LOCAL) or data.get(_VXLAN_LOCAL6) or b""
        entries.append(
            TunnelInfo(
                index=struct.unpack_from("=i", payload, 4)[0],
                name=parts[_IFLA_IFNAME].rstrip(b"\0").decode(),
                vni=struct.unpack("=I", data[_VXLAN_ID])[0],
                port=struct.unpack(">H", data[_VXLAN_PORT])[0],
                local=str(ip_address(local)) if local else "",
            )
        )
    return entries


def forwarding(connection: NetlinkSocket) -> dict[tuple[int, str], str]:
    """Return the FDB as a map from (tunnel index, MAC) to the remote node's address."""
    entries = {}
    head = LINK.pack(0, 0, 0, 0, 0).replace(b"\0", bytes([_AF_BRIDGE]), 1)
    for payload in connection.dump(GET_NEIGHBOUR, head):
        index, parts = _parse_neighbour(payload)
        if _NDA_DST in parts and _NDA_LLADDR in parts:
            entries[index, parts[_NDA_LLADDR].hex(":")] = str(ip_address(parts[_NDA_DST]))
    return entries


def neighbours(connection: NetlinkSocket) -> dict[tuple[int, str], str]:
    """Return the permanent neighbour entries as a map from (tunnel index, IP) to MAC."""
    entries = {}
    for family in _IP_FAMILIES:
        head = _NEIGHBOUR.pack(family, 0, 0, 0, 0)
        for payload in connection.dump(GET_NEIGHBOUR, head):
            index, parts = _parse_neighbour(payload)
            state = struct.unpack_from("=H", payload, 8)[0]
            if state & _NUD_PERMANENT and _NDA_DST in parts and _NDA_LLADDR in parts:
                key = index, str(ip_address(parts[_NDA_DST]))
                entries[key] = parts[_NDA_LLADDR].hex(":")
    return entries


def by_vni(table: dict[tuple[int, str], str], vnis: dict[int, int]) -> dict[Key, str]:
    """Return a table keyed by VNI instead of the tunnel's index, without foreign devices."""
    return {(vnis[index], key): value for (index, key), value in table.items() if index in vnis}


def _fdb_entry(index: int, state: int, flags: int, mac: str, node: str = "") -> NetlinkMessage:
    body = _NEIGHBOUR.pack(_AF_BRIDGE, index, state, flags, 0) + attribute(
        _NDA_LLADDR, mac_bytes(mac)
    )
    if node:
        body += attribute(_NDA_DST, ip_address(node).packed)
    return NetlinkMessage(NEW_NEIGHBOUR, _REQUEST | _ACK | _CREATE | _REPLACE, body)


def _neighbour_header(index: int, address: str) -> bytes:
    parsed = ip_address(address)
    family = socket.AF_INET if parsed.version == 4 else socket.AF_INET6
    head = _NEIGHBOUR.pack(family, index, _NUD_PERMANENT, 0, 0)
    return head + attribute(_NDA_DST, parsed.packed)


def _parse_neighbour(payload: bytes) -> tuple[int, dict[int, bytes]]:
    index: int = struct.unpack_from("=i", payload, 4)[0]
    return index, dict(attributes(payload[_NEIGHBOUR.size :]))
