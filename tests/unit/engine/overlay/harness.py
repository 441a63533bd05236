"""A fake overlay environment, and the updates that it receives."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from engine.networks.open_sandbox import open_sandbox
from engine.networks.sandbox import SandboxRequest
from engine.overlay.env import OverlayEnv
from engine.overlay.networks import put_overlay, set_members
from skep.api.types.cluster_networks import (
    ClusterIPAMConfig,
    ClusterNetwork,
    IPAMOptions,
    NetworkSpec,
    PortConfig,
)
from skep.api.types.networking.overlay import Member, NetworkUpdate, OverlayService
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings
from skep.api.types.objects import Driver
from tests.fakes.cluster import SHOP
from tests.fakes.node import Daemon, Machine

BOX = "/run/netns/box"
VNIS = "com.docker.network.driver.overlay.vxlanid_list"
WEB = OverlayService(
    id="s", names=("web",), targets={"t1": 1}, ports=(PortConfig(PublishedPort=80, TargetPort=8),)
)


@pytest.fixture
async def env() -> AsyncIterator[OverlayEnv]:
    """Yield the env of a daemon with the container box on an overlay network of two tasks."""
    daemon = Daemon(Machine())
    await daemon.boot()
    overlay = daemon.overlay
    await put_overlay(overlay, SHOP)
    overlay.state.preallocated_ids.add("box")
    settings = EndpointSettings(IPAMConfig=EndpointIPAMConfig(IPv4Address="10.0.7.2"))
    await open_sandbox(
        overlay.networks,
        SandboxRequest(
            container_id="box",
            container_name="box",
            hostname="box",
            endpoints={"shop_net": settings},
        ),
    )
    tasks = {
        name: Member(
            id=name, names=(name,), addresses=(address,), node_id="n2", node_address="192.0.2.2"
        )
        for name, address in (("t1", "10.0.7.3"), ("t2", "10.0.7.4"))
    }
    await set_members(overlay, "shop", tasks, replace_all=True)
    yield overlay
    await daemon.kill()


def ingress_network(**options: str) -> ClusterNetwork:
    """Return the ingress network as the managers describe it."""
    return ClusterNetwork(
        ID="mesh",
        Spec=NetworkSpec(Name="ingress", Ingress=True),
        DriverState=Driver(Name="overlay", Options=options),
        IPAMOptions=IPAMOptions(Configs=[ClusterIPAMConfig(Subnet="10.0.0.0/24")]),
    )


def member(name: str, node: str, address: str) -> Member:
    """Return a member on a node."""
    return Member(id=name, addresses=(address,), node_id=node, node_address=f"192.0.2.{node[1:]}")


COMPLETE_UPDATE = NetworkUpdate(
    network_id="mesh",
    network=ingress_network(),
    members=(
        member("n1", "n1", "10.0.0.2"),
        member("t1", "n2", "10.0.0.3"),
        member("t2", "n3", "10.0.0.4"),
    ),
    services=(WEB,),
)
