"""Subnets of overlay networks and of local networks must not overlap in a container."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from engine.networks.connect import connect
from engine.networks.create import create
from engine.networks.open_sandbox import open_sandbox
from engine.networks.record import NetworkRecord
from engine.networks.sandbox import SandboxRequest
from engine.networks.subnets import PoolOverlaps, SubnetsOverlap
from engine.overlay.env import OverlayEnv
from engine.overlay.networks import put_overlay
from skep.api.types.networks import (
    IPAM,
    EndpointIPAMConfig,
    EndpointSettings,
    IPAMConfig,
    NetworkCreateRequest,
)
from tests.fakes.node import Daemon, Machine
from tests.fakes.overlay import overlay_network


@pytest.fixture
async def env() -> AsyncIterator[OverlayEnv]:
    """Yield the overlay env of a daemon that knows the overlay network shop_net, 10.0.7.0/24."""
    daemon = Daemon(Machine())
    await daemon.boot()
    overlay = daemon.overlay
    await put_overlay(overlay, shop("10.0.7.0/24"))
    overlay.state.preallocated_ids.add("box")
    yield overlay
    await daemon.kill()


def bridge(name: str, subnet: str) -> NetworkCreateRequest:
    """Return the request for a bridge network with a subnet."""
    return NetworkCreateRequest(Name=name, IPAM=IPAM(Config=[IPAMConfig(Subnet=subnet)]))


def sandbox_request(*networks: str) -> SandboxRequest:
    """Return a container's sandbox request, with its assigned address on shop_net."""
    assigned = EndpointSettings(IPAMConfig=EndpointIPAMConfig(IPv4Address="10.0.7.2"))
    return SandboxRequest(
        container_id="box",
        container_name="box",
        hostname="box",
        endpoints={
            network: assigned if network == "shop_net" else EndpointSettings()
            for network in networks
        },
    )


async def test_bridge_subnet_must_not_overlap_a_known_overlay_subnet(env: OverlayEnv) -> None:
    with pytest.raises(PoolOverlaps):
        await create(env.networks, bridge("inner", "10.0.7.128/25"))


async def test_container_cannot_join_networks_with_overlapping_subnets(env: OverlayEnv) -> None:
    """The managers assigned a subnet that a local bridge already had."""
    await create(env.networks, bridge("own", "10.0.8.0/24"))
    await put_overlay(env, shop("10.0.0.0/16"))

    with pytest.raises(SubnetsOverlap, match=r"10\.0\.8\.0/24 \(network own\)"):
        await open_sandbox(env.networks, sandbox_request("own", "shop_net"))
    assert env.networks.store.sandbox("box") is None
    await open_sandbox(env.networks, sandbox_request("shop_net"))
    with pytest.raises(SubnetsOverlap):
        await connect(env.networks, "box", "own", EndpointSettings())


def shop(subnet: str) -> NetworkRecord:
    """Return the network with a subnet."""
    return overlay_network("shop", "shop_net", (subnet, 4097), internal=True)
