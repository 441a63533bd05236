"""Build the netlink messages for overlay networks: VXLAN devices, FDB and neighbour entries.

Source:  linux/if_link.h (IFLA_VXLAN_*, IFLA_BRPORT_*), linux/neighbour.h.
"""

from __future__ import annotations

import errno
import socket
import struct
from ipaddress import ip_address

from msgspec import Struct

from engine.networks.adapters.netlink import NEW_LINK, pack_link_header, set_master
from engine.networks.adapters.netlink_attributes import (
    IFINFOMSG,
    pack_attribute,
    pack_mac,
    pack_u32,
    parse_attributes,
)
from engine.networks.adapters.netlink_socket import GET_LINK, NetlinkMessage, NetlinkSocket
from engine.networks.core.tunnels import Key

NOT_FOUND_ERRNOS = frozenset({errno.ENOENT, errno.ESRCH, errno.ENODEV})
"""The errors that the kernel returns when an entry to delete does not exist."""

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
_STATIC_STATE = _NUD_NOARP | _NUD_REACHABLE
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
        pack_attribute(_VXLAN_ID, pack_u32(vni))
        + pack_attribute(_VXLAN_LOCAL if address.version == 4 else _VXLAN_LOCAL6, address.packed)
        + pack_attribute(_VXLAN_LEARNING, b"\0")
        + pack_attribute(_VXLAN_PROXY, b"\1")
        + pack_attribute(_VXLAN_PORT, struct.pack(">H", port))
    )
    info = pack_attribute(_INFO_KIND, b"vxlan") + pack_attribute(_INFO_DATA, data)
    body = (
        pack_link_header(name)
        + pack_attribute(_IFLA_MTU, pack_u32(mtu))
        + pack_attribute(_IFLA_NET_NS_FD, pack_u32(namespace_fd))
        + pack_attribute(_IFLA_LINKINFO, info)
    )
    return NetlinkMessage(NEW_LINK, _REQUEST | _ACK | _CREATE | _EXCLUSIVE, body)


def set_vxlan_source(name: str, local: str) -> NetlinkMessage:
    """Change a VXLAN device's source address to another one of the same family."""
    address = ip_address(local)
    data = pack_attribute(_VXLAN_LOCAL if address.version == 4 else _VXLAN_LOCAL6, address.packed)
    info = pack_attribute(_INFO_KIND, b"vxlan") + pack_attribute(_INFO_DATA, data)
    body = pack_link_header(name) + pack_attribute(_IFLA_LINKINFO, info)
    return NetlinkMessage(NEW_LINK, _REQUEST | _ACK, body)


def add_bridge_port(name: str, bridge_index: int) -> list[NetlinkMessage]:
    """Add a link to the bridge and set it up, with learning and unicast flooding disabled."""
    data = pack_attribute(_BRPORT_LEARNING, b"\0") + pack_attribute(_BRPORT_UNICAST_FLOOD, b"\0")
    info = pack_attribute(_INFO_SLAVE_KIND, b"bridge") + pack_attribute(_INFO_SLAVE_DATA, data)
    body = pack_link_header(name) + pack_attribute(_IFLA_LINKINFO, info)
    return [set_master(name, bridge_index), NetlinkMessage(NEW_LINK, _REQUEST | _ACK, body)]


def disable_snooping(bridge: str) -> NetlinkMessage:
    """Disable multicast snooping, so that neighbour discovery works without memberships."""
    data = pack_attribute(_BR_MCAST_SNOOPING, b"\0")
    info = pack_attribute(_INFO_KIND, b"bridge") + pack_attribute(_INFO_DATA, data)
    body = pack_link_header(bridge) + pack_attribute(_IFLA_LINKINFO, info)
    return NetlinkMessage(NEW_LINK, _REQUEST | _ACK, body)


def add_remote_fdb_entries(tunnel_index: int, mac: str, node: str) -> list[NetlinkMessage]:
    """Add the FDB entries that send frames for this MAC through the tunnel to a node."""
    return [
        _add_fdb_entry(tunnel_index, _STATIC_STATE, _NTF_SELF, mac, node),
        add_port_fdb_entry(tunnel_index, mac),
    ]


def add_port_fdb_entry(port_index: int, mac: str) -> NetlinkMessage:
    """Add a static FDB entry for this MAC on a bridge port."""
    return _add_fdb_entry(port_index, _STATIC_STATE, _NTF_MASTER, mac)


def delete_remote_fdb_entries(tunnel_index: int, mac: str) -> list[NetlinkMessage]:
    """Delete the FDB entries that `add_remote_fdb_entries` added."""
    return [
        NetlinkMessage(
            DELETE_NEIGHBOUR,
            _REQUEST | _ACK,
            _NEIGHBOUR.pack(_AF_BRIDGE, tunnel_index, 0, flag, 0)
            + pack_attribute(_NDA_LLADDR, pack_mac(mac)),
        )
        for flag in (_NTF_SELF, _NTF_MASTER)
    ]


def set_neighbour(tunnel_index: int, address: str, mac: str) -> NetlinkMessage:
    """Add a permanent neighbour entry, from which the VXLAN device answers ARP and NDP requests."""
    body = _pack_neighbour_header(tunnel_index, address) + pack_attribute(
        _NDA_LLADDR, pack_mac(mac)
    )
    return NetlinkMessage(NEW_NEIGHBOUR, _REQUEST | _ACK | _CREATE | _REPLACE, body)


def delete_neighbour(tunnel_index: int, address: str) -> NetlinkMessage:
    """Delete the neighbour entry that `set_neighbour` added."""
    return NetlinkMessage(
        DELETE_NEIGHBOUR, _REQUEST | _ACK, _pack_neighbour_header(tunnel_index, address)
    )


def list_tunnels(connection: NetlinkSocket) -> list[TunnelInfo]:
    """Return the VXLAN devices of the socket's namespace."""
    tunnels = []
    for payload in connection.dump(GET_LINK, IFINFOMSG.pack(0, 0, 0, 0, 0)):
        attributes = dict(parse_attributes(payload[IFINFOMSG.size :]))
        info = dict(parse_attributes(attributes.get(_IFLA_LINKINFO, b"")))
        if info.get(_INFO_KIND, b"").rstrip(b"\0") != b"vxlan":
            continue
        data = dict(parse_attributes(info[_INFO_DATA]))
        local = data.get(_VXLAN_LOCAL) or data.get(_VXLAN_LOCAL6) or b""
        tunnels.append(
            TunnelInfo(
                index=struct.unpack_from("=i", payload, 4)[0],
                name=attributes[_IFLA_IFNAME].rstrip(b"\0").decode(),
                vni=struct.unpack("=I", data[_VXLAN_ID])[0],
                port=struct.unpack(">H", data[_VXLAN_PORT])[0],
                local=str(ip_address(local)) if local else "",
            )
        )
    return tunnels


def read_fdb(connection: NetlinkSocket) -> dict[tuple[int, str], str]:
    """Return the FDB as a map from (tunnel index, MAC) to the remote node's address."""
    entries = {}
    header = IFINFOMSG.pack(0, 0, 0, 0, 0).replace(b"\0", bytes([_AF_BRIDGE]), 1)
    for payload in connection.dump(GET_NEIGHBOUR, header):
        index, attributes = _parse_neighbour(payload)
        if _NDA_DST in attributes and _NDA_LLADDR in attributes:
            entries[index, attributes[_NDA_LLADDR].hex(":")] = str(ip_address(attributes[_NDA_DST]))
    return entries


def read_neighbours(connection: NetlinkSocket) -> dict[tuple[int, str], str]:
    """Return the permanent neighbour entries as a map from (tunnel index, IP) to MAC."""
    entries = {}
    for family in _IP_FAMILIES:
        header = _NEIGHBOUR.pack(family, 0, 0, 0, 0)
        for payload in connection.dump(GET_NEIGHBOUR, header):
            index, attributes = _parse_neighbour(payload)
            state = struct.unpack_from("=H", payload, 8)[0]
            if state & _NUD_PERMANENT and _NDA_DST in attributes and _NDA_LLADDR in attributes:
                key = index, str(ip_address(attributes[_NDA_DST]))
                entries[key] = attributes[_NDA_LLADDR].hex(":")
    return entries


def rekey_by_vni(table: dict[tuple[int, str], str], vnis: dict[int, int]) -> dict[Key, str]:
    """Replace the interface index in each key with the VNI; skip devices that are not in `vnis`."""
    return {(vnis[index], key): value for (index, key), value in table.items() if index in vnis}


def _add_fdb_entry(index: int, state: int, flags: int, mac: str, node: str = "") -> NetlinkMessage:
    body = _NEIGHBOUR.pack(_AF_BRIDGE, index, state, flags, 0) + pack_attribute(
        _NDA_LLADDR, pack_mac(mac)
    )
    if node:
        body += pack_attribute(_NDA_DST, ip_address(node).packed)
    return NetlinkMessage(NEW_NEIGHBOUR, _REQUEST | _ACK | _CREATE | _REPLACE, body)


def _pack_neighbour_header(index: int, address: str) -> bytes:
    parsed = ip_address(address)
    family = socket.AF_INET if parsed.version == 4 else socket.AF_INET6
    header = _NEIGHBOUR.pack(family, index, _NUD_PERMANENT, 0, 0)
    return header + pack_attribute(_NDA_DST, parsed.packed)


def _parse_neighbour(payload: bytes) -> tuple[int, dict[int, bytes]]:
    index: int = struct.unpack_from("=i", payload, 4)[0]
    return index, dict(parse_attributes(payload[_NEIGHBOUR.size :]))
