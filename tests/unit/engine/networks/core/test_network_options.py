"""Parsing of network driver options."""

from __future__ import annotations

import pytest

from engine.networks.core.network_options import (
    choose_interface_names,
    find_unknown_options,
    parse_options,
)
from skep.api.errors import InvalidArgument, SkepError

ID = "a1b2c3d4e5f60718" * 4
BRIDGE = "com.docker.network.bridge."
IFNAME = "com.docker.network.endpoint.ifname"


def test_bridge_defaults_to_name_from_id_and_daemon_mtu() -> None:
    """The name has 15 characters, the kernel's limit."""
    parsed = parse_options("bridge", {}, ID, 1400)

    assert (parsed.bridge, parsed.mtu, parsed.routed) == ("br-a1b2c3d4e5f6", 1400, ())


def test_bridge_options_are_parsed() -> None:
    options = {
        BRIDGE + "name": "mine",
        BRIDGE + "enable_icc": "false",
        BRIDGE + "enable_ip_masquerade": "0",
        BRIDGE + "host_binding_ipv4": "127.0.0.1",
        BRIDGE + "gateway_mode_ipv6": "routed",
        "com.docker.network.driver.mtu": "1300",
        "com.docker.network.container_iface_prefix": "net",
    }

    parsed = parse_options("bridge", options, ID, 1500)

    assert (parsed.bridge, parsed.icc, parsed.masquerade) == ("mine", False, False)
    assert (parsed.host_ip, parsed.mtu, parsed.prefix) == ("127.0.0.1", 1300, "net")
    assert parsed.routed == (6,)


def test_gateway_modes_are_set_per_ip_family() -> None:
    """The mode `isolated` requires an internal network."""
    options = {
        BRIDGE + "gateway_mode_ipv4": "nat-unprotected",
        BRIDGE + "gateway_mode_ipv6": "isolated",
    }

    parsed = parse_options("bridge", options, ID, 1500, internal=True)

    assert (parsed.unprotected, parsed.isolated, parsed.routed) == ((4,), (6,), ())


def test_macvlan_and_ipvlan_have_mode_and_parent() -> None:
    """Without a parent they get a dummy interface. The MTU is the parent's."""
    explicit = parse_options("macvlan", {"parent": "eth0.7", "macvlan_mode": "vepa"}, ID, 1500)
    default = parse_options("ipvlan", {}, ID, 1500)

    assert (explicit.parent, explicit.mode, explicit.mtu, explicit.bridge) == (
        "eth0.7",
        "vepa",
        0,
        "",
    )
    assert (default.parent, default.mode) == ("dm-a1b2c3d4e5f6", "l2")


@pytest.mark.parametrize(
    ("driver", "options", "message"),
    [
        ("nope", {}, 'could not find network driver "nope"'),
        ("host", {}, 'could not find network driver "host"'),
        ("bridge", {BRIDGE + "name": "a b"}, "invalid bridge name"),
        ("bridge", {BRIDGE + "name": "x" * 16}, "invalid bridge name"),
        ("bridge", {BRIDGE + "enable_icc": "maybe"}, "enable_icc"),
        ("bridge", {BRIDGE + "gateway_mode_ipv4": "isolated"}, "for an internal network"),
        ("bridge", {BRIDGE + "gateway_mode_ipv6": "open"}, "unknown gateway mode open"),
        ("bridge", {BRIDGE + "host_binding_ipv4": "x"}, "invalid host address"),
        ("bridge", {"com.docker.network.driver.mtu": "9" * 30}, "mtu"),
        ("bridge", {"com.docker.network.driver.mtu": "0000689999"}, "mtu"),
        ("bridge", {"com.docker.network.container_iface_prefix": "../x"}, "iface_prefix"),
        ("macvlan", {"macvlan_mode": "l2"}, "requested macvlan mode 'l2' is not valid"),
        ("ipvlan", {"ipvlan_mode": "bridge"}, "'l2' mode is the ipvlan driver default"),
        ("macvlan", {"parent": "lo"}, "loopback interface is not a valid macvlan parent"),
        ("macvlan", {"parent": "a/b"}, "invalid parent interface"),
        ("bridge", {BRIDGE + "inhibit_ipv4": "perhaps"}, "inhibit_ipv4"),
        ("bridge", {"com.docker.network.host_ipv4": "10.0.0.1"}, "host_ipv4 is not supported"),
    ],
)
def test_invalid_options_are_rejected(driver: str, options: dict[str, str], message: str) -> None:
    with pytest.raises(SkepError, match=message):
        parse_options(driver, options, ID, 1500)


def test_unknown_options_with_docker_prefix_are_reported() -> None:
    """Options with other prefixes belong to the user."""
    options = {BRIDGE + "nmae": "x", "com.docker.network.driver.mtu": "1400", "mine": "1"}

    assert find_unknown_options("bridge", options) == [BRIDGE + "nmae"]
    assert find_unknown_options("macvlan", {BRIDGE + "name": "x"}) == [BRIDGE + "name"]


def test_interfaces_get_requested_names_first() -> None:
    """The others are numbered by prefix, skipping used names."""
    endpoints = [("eth", {}), ("eth", {IFNAME: "eth0"}), ("lan", {}), ("eth", {IFNAME: "wan"})]

    assert choose_interface_names(endpoints) == ["eth1", "eth0", "lan0", "wan"]
    assert choose_interface_names([("eth", {})], ["eth0", "eth1"]) == ["eth2"]


@pytest.mark.parametrize("name", ["lo", "all", "a/b", "..", "x" * 16, "eth0"])
def test_invalid_reserved_or_used_interface_name_is_rejected(name: str) -> None:
    with pytest.raises(InvalidArgument, match=r"interface|ifname"):
        choose_interface_names([("eth", {IFNAME: name})], ["eth0"])
