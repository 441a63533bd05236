"""Read the ports and slots that a node publishes."""

from __future__ import annotations

from skep.api.types.cluster_networks import PortConfig
from tests.unit.engine.gateway.harness import Node

PORTS = (PortConfig(Protocol="tcp", PublishedPort=8080, TargetPort=81),)


async def read_slots(node: Node) -> list[str]:
    elements = await node.in_client("skep-vip")
    return sorted(element.split()[-1] for element in elements if element.startswith("slots4"))


def read_published(node: Node) -> set[str]:
    return node.env.state.sandbox_mesh.targets(("tcp", 8080))
