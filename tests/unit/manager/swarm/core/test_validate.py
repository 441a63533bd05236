"""Specs of the swarm that the managers refuse."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from manager.swarm.core.validate import check_address_pools, check_data_path_port, check_swarm_spec
from skep.api.errors import SkepError
from skep.api.types.swarm import SwarmSpec

PREFIX = "rpc error: code = InvalidArgument desc = "


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"Name": "other"}, 'swarm spec must be named "default"'),
        (
            {"Dispatcher": {"HeartbeatPeriod": -1}},
            PREFIX + "heartbeat time period cannot be a negative duration",
        ),
        (
            {"CAConfig": {"NodeCertExpiry": 3599 * 10**9}},
            PREFIX + "minimum certificate expiry time is: 1h0m0s",
        ),
        (
            {"CAConfig": {"SigningCAKey": "x"}},
            PREFIX + "if a signing CA key is provided, the signing CA cert must also be provided",
        ),
        (
            {"CAConfig": {"ExternalCAs": [{"Protocol": "acme"}]}},
            'invalid protocol: "acme"',
        ),
        (
            {"Raft": {"ElectionTick": 1, "HeartbeatTick": 1}},
            PREFIX + "ElectionTick must be greater than HeartbeatTick, and both positive",
        ),
    ],
)
def test_invalid_specs_are_rejected(body: dict[str, Any], message: str) -> None:
    with pytest.raises(SkepError) as refused:
        check_swarm_spec(msgspec.convert(body, SwarmSpec))

    assert message == refused.value.message


@pytest.mark.parametrize(
    "body", [{}, {"Name": "default", "CAConfig": {"NodeCertExpiry": 3600 * 10**9}}]
)
def test_valid_specs_are_accepted(body: dict[str, Any]) -> None:
    check_swarm_spec(msgspec.convert(body, SwarmSpec))


@pytest.mark.parametrize(
    ("pools", "size", "message"),
    [
        (["10.0.0.0/8"], 30, "subnet size is out of range: 30"),
        (["10.0.0.0"], 24, "invalid base pool 10.0.0.0: invalid CIDR address: 10.0.0.0"),
        (["x/8"], 24, "invalid base pool x/8: invalid CIDR address: x/8"),
        (
            ["10.0.0.0/25"],
            0,
            'invalid CIDR: "10.0.0.0/25". Subnet size is too small for pool: 24',
        ),
        (
            ["10.0.0.0/8", "10.1.0.0/16"],
            24,
            "address pool 10.1.0.0/16 overlaps with 10.0.0.0/8",
        ),
    ],
)
def test_invalid_address_pools_are_rejected(pools: list[str], size: int, message: str) -> None:
    with pytest.raises(SkepError) as refused:
        check_address_pools(pools, size)

    assert message == refused.value.message


def test_valid_pools_and_ports_are_accepted() -> None:
    check_address_pools(["10.0.0.0/8", "11.0.0.0/24"], 24)
    check_address_pools([], 0)
    for port in (0, 1024, 4789, 49151):
        check_data_path_port(port)


@pytest.mark.parametrize("port", [1, 1023, 49152, 70000])
def test_data_path_port_outside_the_range_is_rejected(port: int) -> None:
    with pytest.raises(SkepError, match="1024 to 49151"):
        check_data_path_port(port)
