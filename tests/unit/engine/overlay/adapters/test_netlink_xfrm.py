"""XFRM messages match the kernel's structures, and survive a round trip."""

from __future__ import annotations

from typing import cast

from engine.networks.adapters.netlink_attributes import pack_attribute
from engine.networks.adapters.netlink_socket import NetlinkSocket
from engine.overlay.adapters import netlink_xfrm
from engine.overlay.core.esp import MARK, REQUEST_ID, StateKey, TunnelPath

SECRET = bytes(range(36))
IPV4: StateKey = ("198.51.100.1", "198.51.100.2", 0x01020304)
IPV6: StateKey = ("2001:db8::1", "2001:db8::2", 0xFFFFFFFF)


class FakeXfrmSocket:
    """Dumps the given message bodies: the kernel dumps objects in the format that creates them."""

    def __init__(self, *bodies: bytes) -> None:
        self._bodies = [*bodies]

    def dump(self, kind: int, body: bytes) -> list[bytes]:
        """Return all bodies."""
        del kind, body
        return self._bodies


def kernel(*bodies: bytes) -> NetlinkSocket:
    """Return a fake netlink socket that dumps these bodies."""
    return cast("NetlinkSocket", FakeXfrmSocket(*bodies))


def test_state_round_trips_in_both_families() -> None:
    bodies = [netlink_xfrm.add_state(key, SECRET).body for key in (IPV4, IPV6)]

    assert dict(netlink_xfrm.list_states(kernel(*bodies))) == {IPV4: SECRET, IPV6: SECRET}


def test_state_has_the_kernel_layout() -> None:
    """linux/xfrm.h: xfrm_usersa_info of 224 bytes, then xfrm_algo_aead."""
    body = netlink_xfrm.add_state(IPV4, SECRET).body

    assert body[56:60] == bytes([198, 51, 100, 2])
    assert body[72:77] == b"\x01\x02\x03\x04\x32"
    assert body[80:84] == bytes([198, 51, 100, 1])
    assert int.from_bytes(body[208:212], "little") == REQUEST_ID
    assert body[224:228] == (4 + 72 + 36).to_bytes(2, "little") + b"\x12\x00"
    assert body[228:].startswith(b"rfc4106(gcm(aes))\0")
    assert body[292:300] == (36 * 8).to_bytes(4, "little") + (128).to_bytes(4, "little")


def test_max_packets_sent_is_the_highest_counter_of_our_states() -> None:
    bodies = [
        netlink_xfrm.add_state(key, SECRET).body
        + pack_attribute(10, sent.to_bytes(4, "little") + bytes(8))
        for key, sent in ((IPV4, 7), (IPV6, 1 << 31))
    ]

    assert netlink_xfrm.max_packets_sent(kernel(*bodies)) == 1 << 31
    assert netlink_xfrm.max_packets_sent(kernel()) == 0


def test_policy_round_trips_with_path_and_spi() -> None:
    path: TunnelPath = ("198.51.100.1", "198.51.100.2", 4789)
    body = netlink_xfrm.set_policy(path, 0x01020304).body

    assert dict(netlink_xfrm.list_policies(kernel(body))) == {path: 0x01020304}
    assert body[168:172] == (4 + 64).to_bytes(2, "little") + b"\x05\x00"
    assert body.endswith(b"\x0c\x00\x15\x00" + MARK.to_bytes(4, "little") * 2)
    assert netlink_xfrm.delete_policy(path).body[:56] == body[:56]


def test_foreign_states_and_policies_are_ignored() -> None:
    """A VPN on the host has its own."""
    state = bytearray(netlink_xfrm.add_state(IPV4, SECRET).body)
    policy = bytearray(netlink_xfrm.set_policy(("198.51.100.1", "198.51.100.2", 4789), 300).body)
    state[208] ^= 1
    policy[168 + 4 + 44] ^= 1

    assert list(netlink_xfrm.list_states(kernel(bytes(state)))) == []
    assert list(netlink_xfrm.list_policies(kernel(bytes(policy)))) == []
