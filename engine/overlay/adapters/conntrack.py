"""Read and delete connection-tracking entries of the calling thread's network namespace.

Source:  linux/netfilter/nfnetlink_conntrack.h, nf_conntrack_tcp.h.
"""

from __future__ import annotations

import socket
from collections.abc import Collection, Iterable, Iterator
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

from engine.networks.adapters.netlink_attributes import pack_attribute, pack_u32, parse_attributes
from engine.networks.adapters.netlink_socket import NetlinkMessage, NetlinkSocket

_NETLINK_NETFILTER = 12
_SUBSYSTEM = 1 << 8
_GET, _DELETE = _SUBSYSTEM | 1, _SUBSYSTEM | 2
_REQUEST, _ACK = 0x1, 0x4
_NESTED = 0x8000
_TUPLE_ORIG, _TUPLE_REPLY, _STATUS, _PROTOINFO, _TIMEOUT = 1, 2, 3, 4, 7
_TUPLE_IP, _TUPLE_PROTO = 1, 2
_SOURCE_ATTRIBUTES = {int(socket.AF_INET): 1, int(socket.AF_INET6): 3}
_PROTO_NUMBER, _PROTO_SOURCE_PORT, _PROTO_DESTINATION_PORT = 1, 2, 3
_PROTOINFO_TCP, _TCP_STATE = 1, 1
_TCP_ESTABLISHED = 3
_FILTER, _FILTER_ORIG, _FILTER_REPLY = 25, 1, 2
_FILTER_FLAG_PROTO_NUMBER = 1 << 3
_IPS_SEEN_REPLY, _IPS_DST_NAT = 1 << 1, 1 << 5
_ENOENT = 2
_SYSCTL_DIRECTORY = Path("/proc/sys/net/netfilter")


class TrackedFlow(NamedTuple):
    """A conntrack entry.

    original_tuple:  the raw tuple of the client's packets (CTA_TUPLE_ORIG).
    reply_tuple:     the raw tuple of the target's packets (CTA_TUPLE_REPLY).
    is_dnat:         the destination was translated (DNAT).
    is_answered:     a packet was seen in the reply direction.
    unacked_s:       the time since the last packet of a TCP flow with unacknowledged data, or None
                     if all data was acknowledged.
    """

    family: int
    original_tuple: bytes
    reply_tuple: bytes
    protocol: int
    is_dnat: bool
    is_answered: bool
    unacked_s: int | None
    is_established: bool = False

    def endpoints(self) -> tuple[tuple[bytes, int], tuple[bytes, int]]:
        """Return the packed address and port of the client, and of its original destination."""
        attributes = dict(parse_attributes(self.original_tuple))
        addresses = dict(parse_attributes(attributes[_TUPLE_IP]))
        ports = dict(parse_attributes(attributes[_TUPLE_PROTO]))
        source_type = _SOURCE_ATTRIBUTES[self.family]  # the destination's type is one higher
        return (
            (addresses[source_type], int.from_bytes(ports.get(_PROTO_SOURCE_PORT, b""))),
            (addresses[source_type + 1], int.from_bytes(ports.get(_PROTO_DESTINATION_PORT, b""))),
        )


class Conntrack:
    """The conntrack table of the network namespace in which this object was created.

    All methods may raise OSError.
    """

    def __init__(self) -> None:
        self._connection = NetlinkSocket(_NETLINK_NETFILTER)
        self._unacked_timeout_s = _read_unacked_timeout_s()

    def list_flows(
        self, targets: Iterable[str], port: int = 0, *, protocol: int = 0
    ) -> Iterator[TrackedFlow]:
        """Yield flows to these addresses, and to this port unless it is 0.

        Linux 5.8 and later filter by protocol in the kernel; older kernels return all flows.
        """
        for family, packed_targets in _group_by_family(targets).items():
            for payload in self._connection.dump(_GET, _build_dump_request(family, protocol)):
                # Searching the raw bytes first is much cheaper than parsing every entry.
                if any(address in payload for address in packed_targets):
                    flow = self._parse_flow(family, payload, packed_targets, port)
                    if flow is not None and protocol in {0, flow.protocol}:
                        yield flow

    def delete(self, flow: TrackedFlow) -> None:
        """Delete a flow, if it still exists, so that its next packet is load-balanced again."""
        # The client may have reused its port since the flow was listed. Only the reply tuple names
        # the target, and so spares a new flow to another one.
        selector = pack_attribute(_TUPLE_REPLY | _NESTED, flow.reply_tuple)
        body = _pack_nfgenmsg(flow.family) + selector
        self._connection.send(NetlinkMessage(_DELETE, _REQUEST | _ACK, body), ignore={_ENOENT})

    def close(self) -> None:
        """Close the socket."""
        self._connection.close()

    def _parse_flow(
        self, family: int, payload: bytes, packed_targets: Collection[bytes], port: int
    ) -> TrackedFlow | None:
        attributes = dict(parse_attributes(payload[len(_pack_nfgenmsg(family)) :]))
        reply = dict(parse_attributes(attributes.get(_TUPLE_REPLY, b"")))
        addresses = dict(parse_attributes(reply.get(_TUPLE_IP, b"")))
        transport = dict(parse_attributes(reply.get(_TUPLE_PROTO, b"")))
        target_port = int.from_bytes(transport.get(_PROTO_SOURCE_PORT, b""))
        target_address = addresses.get(_SOURCE_ATTRIBUTES[family], b"")
        if target_address not in packed_targets or port not in {0, target_port}:
            return None
        status = int.from_bytes(attributes.get(_STATUS, b""))
        protocol_info = dict(parse_attributes(attributes.get(_PROTOINFO, b"")))
        tcp = dict(parse_attributes(protocol_info.get(_PROTOINFO_TCP, b"")))
        remaining_s = int.from_bytes(attributes.get(_TIMEOUT, b""))
        is_established = tcp.get(_TCP_STATE) == bytes([_TCP_ESTABLISHED])
        is_unacked = is_established and remaining_s <= self._unacked_timeout_s
        return TrackedFlow(
            family=family,
            original_tuple=attributes[_TUPLE_ORIG],
            reply_tuple=attributes[_TUPLE_REPLY],
            protocol=transport.get(_PROTO_NUMBER, b"\0")[0],
            is_dnat=bool(status & _IPS_DST_NAT),
            is_answered=bool(status & _IPS_SEEN_REPLY),
            unacked_s=self._unacked_timeout_s - remaining_s if is_unacked else None,
            is_established=is_established,
        )


def _read_unacked_timeout_s() -> int:
    """Return the conntrack timeout for TCP flows with unacknowledged data.

    An established flow whose remaining timeout is at most this value has unacknowledged data.
    That test works only if the timeout for established flows is the longer of the two. If it is
    not, the result is -1, which matches no flow.
    """
    established_s, unacked_s = (
        int((_SYSCTL_DIRECTORY / f"nf_conntrack_tcp_timeout_{name}").read_text())
        for name in ("established", "unacknowledged")
    )
    return unacked_s if established_s > unacked_s else -1


def _pack_nfgenmsg(family: int) -> bytes:
    return bytes([family, 0, 0, 0])


def _group_by_family(addresses: Iterable[str]) -> dict[int, set[bytes]]:
    by_family: dict[int, set[bytes]] = {}
    for address in map(ip_address, addresses):
        family = int(socket.AF_INET if address.version == 4 else socket.AF_INET6)
        by_family.setdefault(family, set()).add(address.packed)
    return by_family


def _build_dump_request(family: int, protocol: int) -> bytes:
    if not protocol:
        return _pack_nfgenmsg(family)
    selector = pack_attribute(
        _TUPLE_PROTO | _NESTED, pack_attribute(_PROTO_NUMBER, bytes([protocol]))
    )
    flags = pack_attribute(_FILTER_ORIG, pack_u32(0)) + pack_attribute(
        _FILTER_REPLY, pack_u32(_FILTER_FLAG_PROTO_NUMBER)
    )
    return (
        _pack_nfgenmsg(family) + pack_attribute(_TUPLE_REPLY | _NESTED, selector)
        + pack_attribute(_FILTER | _NESTED, flags)
    )  # fmt: skip
