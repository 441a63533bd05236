"""The default bridge follows the daemon's settings."""

from __future__ import annotations

import pytest

from engine.networks.addresses import claim_addresses
from engine.networks.predefined import GatewayOutsideSubnet
from engine.settings import Settings
from skep.api.types.networks import EndpointSettings
from tests.fakes.node import Daemon, Machine


async def test_default_gateway_setting_replaces_the_bridge_as_default_route() -> None:
    """The bridge keeps its own address, and no container gets the gateway's address."""
    settings = Settings(
        bip="10.9.0.1/24",
        default_gateway="10.9.0.2",
        bip6="fd00:9::1/64",
        default_gateway_v6="fd00:9::2",
    )
    daemon = Daemon(Machine(), settings)
    await daemon.boot()
    networks = daemon.env.networks.store
    bridge = networks.get("bridge")

    endpoint = claim_addresses(networks, bridge, EndpointSettings())

    assert [subnet.gateway for subnet in bridge.subnets] == ["10.9.0.1", "fd00:9::1"]
    assert (endpoint.Gateway, endpoint.IPv6Gateway) == ("10.9.0.2", "fd00:9::2")
    assert (endpoint.IPAddress, endpoint.GlobalIPv6Address) == ("10.9.0.3", "fd00:9::3")


async def test_default_gateway_outside_the_subnet_is_rejected() -> None:
    settings = Settings(bip="10.9.0.1/24", default_gateway="10.8.0.2")

    with pytest.raises(GatewayOutsideSubnet, match="is not in the default bridge"):
        await Daemon(Machine(), settings).boot()


async def test_fixed_cidr_outside_the_previous_subnet_becomes_the_bridges_subnet() -> None:
    machine = Machine()
    await Daemon(machine).boot()
    daemon = Daemon(machine, Settings(fixed_cidr="192.168.50.0/24"))
    await daemon.boot()
    networks = daemon.env.networks.store

    endpoint = claim_addresses(networks, networks.get("bridge"), EndpointSettings())

    assert (endpoint.Gateway, endpoint.IPAddress) == ("192.168.50.1", "192.168.50.2")


async def test_fixed_cidr_inside_the_bridges_subnet_only_limits_the_addresses() -> None:
    daemon = Daemon(Machine(), Settings(fixed_cidr="172.17.5.0/24"))
    await daemon.boot()

    (subnet,) = daemon.env.networks.store.get("bridge").subnets

    assert (subnet.subnet, subnet.ip_range) == ("172.17.0.0/16", "172.17.5.0/24")
