"""Addresses, keys and endpoints of nodes."""

import base64

import pytest
from msgspec.structs import replace

from manager.state.objects.node import Node, NodeWireGuard
from manager.wireguard.core.members import (
    build_peer,
    choose_address,
    choose_source_address,
    store_keys,
)
from skep.api.errors import InvalidArgument
from tests.fakes.wireguard_cluster import wireguard_cluster

KEY = base64.b64encode(b"k" * 32).decode()


@pytest.mark.parametrize(
    ("last", "used", "expected"),
    [
        ("", (), "251.0.0.1"),
        ("251.0.0.7", (), "251.0.0.8"),
        ("251.0.0.254", (), "251.0.1.1"),
        ("251.0.255.254", ("251.0.0.1",), "251.0.0.2"),
    ],
)
def test_addresses_are_assigned_in_a_circle(last, used, expected):
    assert choose_address(last, used) == expected


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        ("203.0.113.7", "203.0.113.7"),
        ("::ffff:203.0.113.7", "203.0.113.7"),
        ("10.0.0.1", ""),
        ("::ffff:127.0.0.1", ""),
        ("251.0.0.4", ""),
        ("", ""),
    ],
)
def test_source_address_is_kept_only_if_peers_can_use_it(seen, expected):
    assert choose_source_address(Node(id="n", data_path_address="10.0.0.1"), seen) == expected


def test_ipv6_endpoint_has_brackets():
    node = replace(Node(id="n"), data_path_address="2001:db8::1")
    assert build_peer(node, NodeWireGuard(address="a"), 7).Endpoints == ("[2001:db8::1]:7",)


@pytest.mark.parametrize(
    "keys",
    [
        (f"{KEY}\nAllowedIPs=0.0.0.0/0", ""),
        (KEY[:-2] + "t=", ""),  # another spelling of the same bytes
        (base64.b64encode(bytes(32)).decode(), ""),
        (KEY, "é"),
        (KEY, KEY),
    ],
)
async def test_invalid_key_is_refused(keys):
    async with wireguard_cluster() as world:
        await world.enable()
        with pytest.raises(InvalidArgument):
            await world.store.update(lambda tx: store_keys(tx, "w1", *keys))
