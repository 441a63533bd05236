"""A node with a gateway, and the networks that it serves."""

from __future__ import annotations

import dataclasses

from agent.overlay.engine_overlay import EngineOverlay
from agent.overlay.sync import OverlaySync
from engine.gateway.gateway import Gateway
from engine.gateway.sandbox import get_gwbridge_addresses
from engine.networks.open_sandbox import open_sandbox
from engine.networks.sandbox import HOST_NETNS, SandboxRequest
from engine.overlay.driver import OverlayDriver
from engine.overlay.gateway import adopt_gateway
from skep.api.types.cluster_networks import (
    ClusterIPAMConfig,
    ClusterNetwork,
    IPAMOptions,
    NetworkSpec,
)
from skep.api.types.networking.gateway import HttpRoute, gateway_id
from skep.api.types.networking.overlay import Member, NetworkUpdate, OverlayService, OverlayUpdate
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings
from skep.api.types.objects import Driver
from tests.fakes.clock import FakeClock
from tests.fakes.gateway import FakeProxy, FakeTables
from tests.fakes.node import Daemon, Machine

OWN_ID = gateway_id("n1")
HTTP = HttpRoute(port=80)
WEB = OverlayService(
    id="web", names=("web",), addresses=("10.0.1.9",), targets={"t1": 1}, http=HTTP
)


def member(member_id, address, node="n2"):
    return Member(
        id=member_id, addresses=(address,), node_id=node, node_address=f"192.0.2.{node[1]}"
    )


def network(number, *services, has_gateway=True, subnet=""):
    """Return a complete update of the network `netN`; number 0 is the ingress network."""
    prefix = subnet or f"10.0.{number}"
    members = [member("t1", f"{prefix}.3"), member("t2", f"{prefix}.4")]
    members += [member(OWN_ID, f"{prefix}.2", "n1")] if has_gateway else []
    members += [] if number else [member("n1", f"{prefix}.5", "n1")]
    options = {"com.docker.network.driver.overlay.vxlanid_list": str(4096 + number)}
    cluster_network = ClusterNetwork(
        ID=f"net{number}",
        Spec=NetworkSpec(Name=f"name{number}", Ingress=not number),
        DriverState=Driver(Name="overlay", Options=options),
        IPAMOptions=IPAMOptions(Configs=[ClusterIPAMConfig(Subnet=f"{prefix}.0/24")]),
    )
    return NetworkUpdate(
        network_id=cluster_network.ID,
        network=cluster_network,
        members=tuple(members),
        services=services,
    )


class Node:
    """A daemon with a gateway; machine, tables and proxy outlive a restart."""

    def __init__(self):
        self.machine, self.tables, self.proxy = Machine(), FakeTables(), FakeProxy()
        self.clock = FakeClock()

    async def boot(self):
        self.daemon = Daemon(self.machine)
        self.env = env = dataclasses.replace(self.daemon.overlay, nft=self.tables)
        env.networks.drivers.add("overlay", OverlayDriver(env))

        env.state.create_gateway = lambda: Gateway(env, self.proxy, self.clock)
        await self.daemon.boot()
        await adopt_gateway(env)
        self.plane = EngineOverlay(env)
        self.overlays = OverlaySync(self.plane, self.clock, lambda: "n1", lambda: "192.0.2.1")

    async def update(self, *networks, is_complete=False):
        await self.overlays.apply_update(OverlayUpdate(networks=networks, is_complete=is_complete))

    async def change(self, **fields):
        await self.update(NetworkUpdate(network_id="net1", **fields))

    async def start_client(self):
        self.env.state.preallocated_ids.add("client")
        settings = EndpointSettings(IPAMConfig=EndpointIPAMConfig(IPv4Address="10.0.1.7"))
        request = SandboxRequest(
            container_id="client", container_name="c", hostname="c", endpoints={"net1": settings}
        )
        await open_sandbox(self.env.networks, request)

    async def in_client(self, table="skep-gateway"):
        return await self.tables.read_elements(
            self.env.networks.links.namespace_path("client"), table
        )

    async def on_host(self):
        elements = await self.tables.read_elements(HOST_NETNS, "skep-gateway")
        gwbridge_ips = "".join(get_gwbridge_addresses(self.env)[:1]) or "none"
        return {
            element.replace(gwbridge_ips, "gateway")
            for element in elements
            if element.startswith("routes4")
        }

    async def problem(self):
        return (await self.plane.gateway_report()).problem

    async def repair_later(self):
        self.clock.advance(60)
        await self.plane.repair_gateway()
