"""Parsing of port bindings, and the choice of host ports and addresses."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.networks.core.bindings import (
    AddressFamilyUnavailable,
    PortRequest,
    iter_candidate_ports,
    parse_host_port,
    parse_port,
    parse_port_requests,
    select_host_addresses,
)
from skep.api.errors import InvalidArgument
from skep.api.types.networks import PortBinding


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("80/tcp", (80, "tcp")),
        ("53/udp", (53, "udp")),
        ("80", (80, "tcp")),
        ("9/SCTP", (9, "sctp")),
    ],
)
def test_parse_port_defaults_to_tcp(text: str, expected: tuple[int, str]) -> None:
    assert parse_port(text) == expected


@pytest.mark.parametrize(
    "text", ["", "/tcp", "0/tcp", "65536/tcp", "80/icmp", "x", "-1", "\uff18\uff10", "8e1"]
)
def test_invalid_port_is_rejected(text: str) -> None:
    with pytest.raises(InvalidArgument, match="invalid port specification"):
        parse_port(text)


@given(st.text(max_size=12))
def test_parse_host_port_returns_a_range_or_rejects_any_text(text: str) -> None:
    try:
        first, last = parse_host_port(text)
    except InvalidArgument:
        return
    assert 0 <= first <= last <= 65535


def test_host_port_range_is_tried_in_order() -> None:
    (request,) = parse_port_requests(
        {"80/tcp": [PortBinding("", "8000-8002")]}, [], publish_all=False
    )

    assert list(iter_candidate_ports(request, (1, 2), 1)) == [8000, 8001, 8002]


def test_ephemeral_ports_wrap_around_once() -> None:
    """The search starts where the previous one ended."""
    assert list(iter_candidate_ports(PortRequest(80, "tcp"), (10, 13), 12)) == [12, 13, 10, 11]


def test_publish_all_adds_ephemeral_ports_for_unbound_exposed_ports() -> None:
    requests = parse_port_requests(
        {"80/tcp": [PortBinding("", "8080")], "81/tcp": None},
        ["80/tcp", "53/udp"],
        publish_all=True,
    )

    assert requests == [
        PortRequest(80, "tcp", "", 8080, 8080),
        PortRequest(53, "udp"),
        PortRequest(81, "tcp"),
    ]


def test_fixed_host_ports_are_reserved_first() -> None:
    """Otherwise an automatic choice could take a port that another binding names."""
    requests = parse_port_requests(
        {"1/tcp": [PortBinding()], "2/tcp": [PortBinding("", "9000-9001")],
         "3/tcp": [PortBinding("", "9000")]}, [], publish_all=False,
    )  # fmt: skip

    assert [request.port for request in requests] == [3, 2, 1]


@pytest.mark.parametrize(
    ("host_ip", "protocol", "families", "routed", "expected"),
    [
        ("", "tcp", [4], [], ["0.0.0.0", "::"]),
        ("", "udp", [6], [], ["0.0.0.0", "::"]),
        ("", "sctp", [4], [], ["0.0.0.0"]),
        ("", "tcp", [4], [6], ["0.0.0.0"]),
        ("127.0.0.1", "tcp", [4, 6], [], ["127.0.0.1"]),
        ("::1", "tcp", [4], [], ["::1"]),
        ("::1", "tcp", [4], [6], []),
        ("::1", "sctp", [4, 6], [], ["::1"]),
    ],
)
def test_port_is_published_on_both_host_families(
    host_ip: str, protocol: str, families: list[int], routed: list[int], expected: list[str]
) -> None:
    """Exceptions are routed families, and protocols without a userland proxy."""
    request = PortRequest(80, protocol, host_ip)

    assert select_host_addresses(request, "", families, routed) == expected


def test_default_host_ip_applies_without_an_explicit_one() -> None:
    """The default is the daemon's `ip` setting, or the network's option."""
    assert select_host_addresses(PortRequest(80, "tcp"), "10.0.0.1", [4]) == ["10.0.0.1"]
    assert select_host_addresses(PortRequest(80, "tcp", "::1"), "10.0.0.1", [4]) == ["::1"]


def test_sctp_across_ip_families_is_rejected() -> None:
    with pytest.raises(AddressFamilyUnavailable):
        select_host_addresses(PortRequest(80, "sctp", "::1"), "", [4])


def test_hostname_as_host_ip_is_rejected() -> None:
    with pytest.raises(InvalidArgument, match="invalid IP address: localhost"):
        parse_port_requests({"80/tcp": [PortBinding("localhost", "1")]}, [], publish_all=False)
