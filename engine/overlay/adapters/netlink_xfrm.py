"""Build and parse XFRM netlink messages: the IPsec states and policies of encrypted overlays.

Source:  linux/xfrm.h; RFC 4106 for keys; net/xfrm/xfrm_user.c for required attributes.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterator
from ipaddress import ip_address

from engine.networks.adapters.netlink import get_family
from engine.networks.adapters.netlink_attributes import pack_attribute, parse_attributes
from engine.networks.adapters.netlink_socket import NetlinkMessage, NetlinkSocket
from engine.overlay.core.esp import MARK, REQUEST_ID, StateKey, TunnelPath

NETLINK_XFRM = 6

_NEW_STATE, _DELETE_STATE, _GET_STATE = 0x10, 0x11, 0x12
_DELETE_POLICY, _GET_POLICY, _UPDATE_POLICY, _UPDATE_STATE = 0x14, 0x15, 0x19, 0x1A

_REQUEST, _ACK, _EXCLUSIVE, _CREATE = 0x1, 0x4, 0x200, 0x400
_XFRMA_TMPL, _XFRMA_REPLAY_VAL, _XFRMA_ALG_AEAD, _XFRMA_MARK = 5, 10, 18, 21
_TRANSPORT, _OUT, _ALLOW, _BLOCK = 0, 1, 0, 1
_BLOCK_PRIORITY = 1  # checked after the per-peer policies, which have priority 0
_ANY_ALGORITHM = 0xFFFFFFFF
_CIPHER = b"rfc4106(gcm(aes))"
_ICV_BITS = 128
_MARK_AND_MASK = struct.pack("=II", MARK, MARK)

_ADDRESS_BYTES = 16
# xfrm_selector after its addresses: ports and masks, family, prefix lengths, proto, ifindex, uid.
_SELECTOR = struct.Struct(">HHHH")
_SELECTOR_TAIL = struct.Struct("=HBBBxxxiI")
_SELECTOR_BYTES = 2 * _ADDRESS_BYTES + _SELECTOR.size + _SELECTOR_TAIL.size
# xfrm_lifetime_cfg: unlimited bytes and packets (all ones), and no time limits (zero).
_LIFETIME = b"\xff" * 32 + bytes(32)
_CURRENT_LIFETIME = bytes(32)
_STATISTICS = bytes(12)
# Sequence number, request id, family, mode, replay window, flags, and padding.
_STATE_TAIL = struct.Struct("=IIHBBB7x")
_STATE_BYTES = 224
# Priority, index, direction, action, flags, share, and padding.
_POLICY_TAIL = struct.Struct("=IIBBBB4x")
_POLICY_BYTES = 168
_TEMPLATE_BYTES = 64  # struct xfrm_user_tmpl
_TEMPLATE_REQID_OFFSET = 44
_SELECTOR_FAMILY_OFFSET = 40
_AEAD_KEY_OFFSET = 72  # struct xfrm_algo_aead: after the name, key length and ICV length
_STATE_ID_OFFSET = _SELECTOR_BYTES
_STATE_SOURCE_OFFSET = _STATE_ID_OFFSET + 24
_STATE_TAIL_OFFSET = _STATE_BYTES - _STATE_TAIL.size
_POLICY_TAIL_OFFSET = _POLICY_BYTES - _POLICY_TAIL.size


def add_state(state_key: StateKey, secret: bytes) -> NetlinkMessage:
    """Create an XFRM state.

    Replay protection is off, because a peer's sequence numbers start at 1 again after a restart.
    """
    return NetlinkMessage(
        _NEW_STATE, _REQUEST | _ACK | _CREATE | _EXCLUSIVE, _pack_state(state_key, secret)
    )


def replace_state(state_key: StateKey, secret: bytes) -> NetlinkMessage:
    """Create a state in place of the kernel's keyless (acquire) state."""
    return NetlinkMessage(_UPDATE_STATE, _REQUEST | _ACK, _pack_state(state_key, secret))


def delete_state(state_key: StateKey) -> NetlinkMessage:
    """Delete a state."""
    _, target, spi = state_key
    tail = struct.pack("=HBx", get_family(target), socket.IPPROTO_ESP)
    body = _pack_address(target) + struct.pack(">I", spi) + tail
    return NetlinkMessage(_DELETE_STATE, _REQUEST | _ACK, body)


def set_policy(path: TunnelPath, spi: int) -> NetlinkMessage:
    """Create or replace the policy that encrypts marked UDP packets on a path with this SPI."""
    source, target, _ = path
    body = (
        _pack_selector(path)
        + _LIFETIME
        + _CURRENT_LIFETIME
        + _POLICY_TAIL.pack(0, 0, _OUT, _ALLOW, 0, 0)
        + pack_attribute(_XFRMA_TMPL, _pack_template(source, target, spi))
        + _pack_mark()
    )
    return NetlinkMessage(_UPDATE_POLICY, _REQUEST | _ACK, body)


def delete_policy(path: TunnelPath) -> NetlinkMessage:
    """Delete a policy."""
    body = _pack_selector(path) + struct.pack("=IBxxx", 0, _OUT) + _pack_mark()
    return NetlinkMessage(_DELETE_POLICY, _REQUEST | _ACK, body)


def set_block_policy(family: int, port: int) -> NetlinkMessage:
    """Create or replace the policy that drops marked UDP packets that match no other policy."""
    body = (
        _pack_port_selector(family, port)
        + _LIFETIME
        + _CURRENT_LIFETIME
        + _POLICY_TAIL.pack(_BLOCK_PRIORITY, 0, _OUT, _BLOCK, 0, 0)
        + _pack_mark()
    )
    return NetlinkMessage(_UPDATE_POLICY, _REQUEST | _ACK, body)


def delete_block_policy(family: int, port: int) -> NetlinkMessage:
    """Delete the policy that `set_block_policy` created."""
    body = _pack_port_selector(family, port) + struct.pack("=IBxxx", 0, _OUT) + _pack_mark()
    return NetlinkMessage(_DELETE_POLICY, _REQUEST | _ACK, body)


def list_block_policies(connection: NetlinkSocket) -> Iterator[tuple[int, int]]:
    """Yield the address family and the UDP port of each of our block policies."""
    for payload in connection.dump(_GET_POLICY, b""):
        priority, _, direction, action, *_ = _POLICY_TAIL.unpack_from(payload, _POLICY_TAIL_OFFSET)
        mark = dict(parse_attributes(payload[_POLICY_BYTES:])).get(_XFRMA_MARK)
        if (priority, direction, action, mark) == (_BLOCK_PRIORITY, _OUT, _BLOCK, _MARK_AND_MASK):
            family: int = struct.unpack_from("=H", payload, _SELECTOR_FAMILY_OFFSET)[0]
            yield family, struct.unpack_from(">H", payload, 2 * _ADDRESS_BYTES)[0]


def list_states(connection: NetlinkSocket) -> Iterator[tuple[StateKey, bytes]]:
    """Yield our XFRM states with their secrets. The secret is b"" for an acquire state."""
    for payload in connection.dump(_GET_STATE, b""):
        _, request_id, family, *_ = _STATE_TAIL.unpack_from(payload, _STATE_TAIL_OFFSET)
        spi, protocol = struct.unpack_from(">IB", payload, _STATE_ID_OFFSET + _ADDRESS_BYTES)
        if request_id != REQUEST_ID or protocol != socket.IPPROTO_ESP:
            continue
        source = _parse_address(payload, _STATE_SOURCE_OFFSET, family)
        target = _parse_address(payload, _STATE_ID_OFFSET, family)
        attributes = dict(parse_attributes(payload[_STATE_BYTES:]))
        yield (source, target, spi), attributes.get(_XFRMA_ALG_AEAD, b"")[_AEAD_KEY_OFFSET:]


def max_packets_sent(connection: NetlinkSocket) -> int:
    """Return the largest number of packets sent with one of our states."""
    highest = 0
    for payload in connection.dump(_GET_STATE, b""):
        request_id = _STATE_TAIL.unpack_from(payload, _STATE_TAIL_OFFSET)[1]
        replay = dict(parse_attributes(payload[_STATE_BYTES:])).get(_XFRMA_REPLAY_VAL, b"")
        if request_id == REQUEST_ID and len(replay) >= 4:
            highest = max(highest, struct.unpack_from("=I", replay)[0])
    return highest


def list_policies(connection: NetlinkSocket) -> Iterator[tuple[TunnelPath, int]]:
    """Yield our XFRM policies, each with the SPI of its state."""
    for payload in connection.dump(_GET_POLICY, b""):
        template = dict(parse_attributes(payload[_POLICY_BYTES:])).get(_XFRMA_TMPL, b"")
        direction = _POLICY_TAIL.unpack_from(payload, _POLICY_TAIL_OFFSET)[2]
        if len(template) < _TEMPLATE_BYTES or direction != _OUT:
            continue
        if struct.unpack_from("=I", template, _TEMPLATE_REQID_OFFSET)[0] != REQUEST_ID:
            continue
        family = struct.unpack_from("=H", payload, _SELECTOR_FAMILY_OFFSET)[0]
        port: int = struct.unpack_from(">H", payload, 2 * _ADDRESS_BYTES)[0]
        spi: int = struct.unpack_from(">I", template, _ADDRESS_BYTES)[0]
        source = _parse_address(payload, _ADDRESS_BYTES, family)
        yield (source, _parse_address(payload, 0, family), port), spi


def _pack_state(state_key: StateKey, secret: bytes) -> bytes:
    source, target, spi = state_key
    family = get_family(target)
    cipher = _CIPHER.ljust(64, b"\0") + struct.pack("=II", len(secret) * 8, _ICV_BITS) + secret
    return (
        _pack_wildcard_selector(family)
        + _pack_xfrm_id(target, spi)
        + _pack_address(source)
        + _LIFETIME
        + _CURRENT_LIFETIME
        + _STATISTICS
        + _STATE_TAIL.pack(0, REQUEST_ID, family, _TRANSPORT, 0, 0)
        + pack_attribute(_XFRMA_ALG_AEAD, cipher)
    )


def _pack_wildcard_selector(family: int) -> bytes:
    return (
        bytes(2 * _ADDRESS_BYTES)
        + _SELECTOR.pack(0, 0, 0, 0)
        + _SELECTOR_TAIL.pack(family, 0, 0, 0, 0, 0)
    )


def _pack_port_selector(family: int, port: int) -> bytes:
    return (
        bytes(2 * _ADDRESS_BYTES)
        + _SELECTOR.pack(port, 0xFFFF, 0, 0)
        + _SELECTOR_TAIL.pack(family, 0, 0, socket.IPPROTO_UDP, 0, 0)
    )


def _pack_selector(path: TunnelPath) -> bytes:
    source, target, port = path
    prefix_length = ip_address(target).max_prefixlen
    return (
        _pack_address(target)
        + _pack_address(source)
        + _SELECTOR.pack(port, 0xFFFF, 0, 0)
        + _SELECTOR_TAIL.pack(
            get_family(target), prefix_length, prefix_length, socket.IPPROTO_UDP, 0, 0
        )
    )


def _pack_template(source: str, target: str, spi: int) -> bytes:
    return (
        _pack_xfrm_id(target, spi)
        + struct.pack("=Hxx", get_family(target))
        + _pack_address(source)
        + struct.pack("=IBBBx", REQUEST_ID, _TRANSPORT, 0, 0)
        + struct.pack("=III", *[_ANY_ALGORITHM] * 3)
    )


def _pack_xfrm_id(target: str, spi: int) -> bytes:
    return _pack_address(target) + struct.pack(">IBxxx", spi, socket.IPPROTO_ESP)


def _pack_mark() -> bytes:
    return pack_attribute(_XFRMA_MARK, _MARK_AND_MASK)


def _pack_address(address: str) -> bytes:
    return ip_address(address).packed.ljust(_ADDRESS_BYTES, b"\0")


def _parse_address(payload: bytes, offset: int, family: int) -> str:
    length = 4 if family == socket.AF_INET else 16
    return str(ip_address(payload[offset : offset + length]))
