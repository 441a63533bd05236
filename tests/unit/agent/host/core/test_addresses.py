"""The choice of listen, advertise and data path addresses.

The docker CLI and users' scripts match the error messages.
"""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from agent.host.core.addresses import (
    BadAddress,
    HostInterfaces,
    Interface,
    NodeAddresses,
    choose_addresses,
    parse_remote_address,
    split_host_port,
)


def machine(*interfaces: str, default: str = "") -> HostInterfaces:
    """Return a machine of interfaces written as `name address address`."""
    parsed = []
    for text in interfaces:
        name, *addresses = text.split()
        parsed.append(Interface(name, tuple(map(ip_address, addresses))))
    return HostInterfaces(parsed, ("172.17.0.0/16", "fd00:1::/64"), default)


LOOPBACK = Interface("lo", (ip_address("127.0.0.1"), ip_address("::1")), is_loopback=True)
ONE = machine("eth0 192.0.2.10 fe80::1", "docker0 172.17.0.1")
TWO_ON_ONE = machine("eth0 192.0.2.10 192.0.2.11")
TWO = machine("eth0 192.0.2.10", "eth1 198.51.100.1")


def test_the_only_address_is_advertised_on_the_default_port() -> None:
    expected = NodeAddresses("0.0.0.0:2377", "192.0.2.10:2377", "", "192.0.2.10")

    assert choose_addresses(ONE, "", "", "") == expected
    assert choose_addresses(ONE, "0.0.0.0:2377", "", "") == expected


@pytest.mark.parametrize(
    ("listen", "advertise", "expected"),
    [
        ("", "eth1", ("0.0.0.0:2377", "198.51.100.1:2377", "198.51.100.1")),
        ("", "eth1:4000", ("0.0.0.0:2377", "198.51.100.1:4000", "198.51.100.1")),
        ("", "192.0.2.10", ("0.0.0.0:2377", "192.0.2.10:2377", "192.0.2.10")),
        ("eth1:4000", "192.0.2.10", ("198.51.100.1:4000", "192.0.2.10:4000", "198.51.100.1")),
        ("0.0.0.0:4000", "eth0", ("0.0.0.0:4000", "192.0.2.10:4000", "192.0.2.10")),
        ("eth0", "203.0.113.7:99", ("192.0.2.10:2377", "203.0.113.7:99", "192.0.2.10")),
        ("[::]:2377", "[2001:db8::1]:5", ("[::]:2377", "[2001:db8::1]:5", "2001:db8::1")),
        ("", "127.0.0.1", ("0.0.0.0:2377", "127.0.0.1:2377", "127.0.0.1")),
    ],
)
def test_addresses_and_names_of_interfaces(
    listen: str, advertise: str, expected: tuple[str, str, str]
) -> None:
    host = machine("eth0 192.0.2.10", "eth1 198.51.100.1", "eth2 2001:db8::1")

    chosen = choose_addresses(host, listen, advertise, "")

    assert (chosen.listen, chosen.advertise, chosen.local) == expected


def test_loopback_is_chosen_only_explicitly() -> None:
    """A swarm on loopback is private to the machine, which suits experiments."""
    host = HostInterfaces([LOOPBACK, *ONE.interfaces], ONE.container_subnets)

    assert choose_addresses(host, "", "lo", "").advertise == "127.0.0.1:2377"
    assert choose_addresses(host, "", "", "").advertise == "192.0.2.10:2377"
    by_default = HostInterfaces(host.interfaces, host.container_subnets, "lo")
    assert choose_addresses(by_default, "", "", "").advertise == "127.0.0.1:2377"


def test_data_path_is_an_interface_or_an_address() -> None:
    assert choose_addresses(TWO, "", "eth0", "eth1").data_path == "198.51.100.1"
    assert choose_addresses(TWO, "", "eth0", "203.0.113.1").data_path == "203.0.113.1"


def test_the_configured_default_is_advertised() -> None:
    host = machine("eth0 192.0.2.10", "eth1 198.51.100.1", default="eth1")

    assert choose_addresses(host, "", "", "").advertise == "198.51.100.1:2377"
    assert choose_addresses(host, "", "eth0", "").advertise == "192.0.2.10:2377"


@pytest.mark.parametrize(
    ("host", "listen", "advertise", "data_path", "message"),
    [
        (
            TWO_ON_ONE, "", "", "",
            "could not choose an IP address to advertise since this system has multiple addresses "
            "on interface eth0 (192.0.2.10 and 192.0.2.11)",
        ),
        (
            TWO, "", "", "",
            "could not choose an IP address to advertise since this system has multiple addresses "
            "on different interfaces (192.0.2.10 on eth0 and 198.51.100.1 on eth1)",
        ),
        (machine("docker0 172.17.0.1"), "", "", "", "could not find the system's IP address"),
        (
            TWO_ON_ONE, "", "eth0", "",
            "interface eth0 has more than one IPv4 address (192.0.2.10 and 192.0.2.11)",
        ),
        (
            machine("eth0"), "", "eth0", "",
            "interface eth0 has no usable IPv4 or IPv6 address",
        ),
        (
            TWO, "", "203.0.113.7", "",
            "must specify a listening address because the address to advertise is not recognized "
            "as a system address, and a system's IP address to use could not be uniquely "
            "identified",
        ),
        (
            ONE, "nonsense", "", "",
            "listen address must be an IP address or network interface (with optional port number)",
        ),
        (
            ONE, "", "0.0.0.0", "",
            "advertise address must be a non-zero IP address or network interface (with optional "
            "port number)",
        ),
        (
            ONE, "", "", "eth7",
            "data path address must be a non-zero IP address or network interface (without a port "
            "number)",
        ),
        (
            machine("eth0 192.0.2.10", default="eth9"), "", "", "",
            "default advertise address must be a non-zero IP address or network interface "
            "(without a port number)",
        ),
        (ONE, "", "eth0:x", "", "invalid port in address eth0:x: x"),
        (ONE, "", "eth0:99999", "", "invalid port in address eth0:99999: 99999"),
    ],
)  # fmt: skip
def test_unusable_address_is_refused_with_dockers_message(
    host: HostInterfaces, listen: str, advertise: str, data_path: str, message: str
) -> None:
    with pytest.raises(BadAddress) as caught:
        choose_addresses(host, listen, advertise, data_path)

    assert message == caught.value.message


def test_ipv4_is_preferred_on_an_interface_with_both() -> None:
    host = machine("eth0 2001:db8::5 192.0.2.10")

    assert choose_addresses(host, "", "", "").advertise == "192.0.2.10:2377"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("192.0.2.1", "192.0.2.1:2377"),
        ("192.0.2.1:99", "192.0.2.1:99"),
        ("tcp://m.example:99", "m.example:99"),
        ("2001:db8::1", "[2001:db8::1]:2377"),
        ("[2001:db8::1]", "[2001:db8::1]:2377"),
    ],
)
def test_remote_address_gets_default_port(text: str, expected: str) -> None:
    assert parse_remote_address(text) == expected


@pytest.mark.parametrize("text", ["", "http://x", "a b", ":2377", "x:0"])
def test_invalid_remote_address_is_refused(text: str) -> None:
    with pytest.raises(BadAddress):
        parse_remote_address(text)


def test_a_bare_ipv6_address_has_no_port() -> None:
    assert split_host_port("2001:db8::1", 7) == ("2001:db8::1", 7)
