"""Host-mode ports on the addresses of a subnet."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from agent.executor.core.host_bindings import resolve_subnets
from skep.api.errors import InvalidArgument
from skep.api.types.networks import PortBinding

BINDINGS = {"80/tcp": [PortBinding(HostIp="10.0.0.0/24", HostPort="8080")]}


def test_subnet_becomes_the_nodes_addresses_in_it() -> None:
    addresses = [*map(ip_address, ("10.0.0.5", "192.0.2.1", "::1", "10.0.0.6"))]

    resolved = resolve_subnets(BINDINGS, addresses)

    assert [binding.HostIp for binding in resolved["80/tcp"]] == ["10.0.0.5", "10.0.0.6"]


def test_node_without_an_address_in_the_subnet_refuses_the_task() -> None:
    with pytest.raises(InvalidArgument, match=r"no address in 10\.0\.0\.0/24"):
        resolve_subnets(BINDINGS, [ip_address("192.0.2.1")])
