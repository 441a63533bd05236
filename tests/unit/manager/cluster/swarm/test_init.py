"""What the first manager of a restored cluster has of the managers that are lost."""

from __future__ import annotations

from msgspec.structs import replace

from api.types.nodes import NodeDescription
from manager.cluster.swarm.init import find_former_node, former_managers
from manager.core.objects.node import Node
from tests.fakes.small_cluster import manager_node, worker_node


def _named(node: Node, hostname: str) -> Node:
    return replace(node, description=NodeDescription(Hostname=hostname))


def test_the_machine_is_known_by_its_host_name_or_else_by_its_address() -> None:
    """A service that is pinned by a label to the volume's machine runs there again."""
    one, two = (_named(manager_node(each), f"host{each}") for each in (1, 2))
    lost = former_managers([one, two, _named(worker_node(1), "host3")])

    assert two is find_former_node(lost, "host2", "10.0.0.1:2377")
    assert one is find_former_node(lost, "new", "10.0.0.1:2377")
    assert find_former_node(lost, "host3", "10.0.0.9:2377") is None


def test_two_machines_of_one_name_are_not_taken_for_one_another() -> None:
    lost = [_named(manager_node(each), "same") for each in (1, 2)]

    assert find_former_node(lost, "same", "10.0.0.1:2377") is None
