"""The first manager of a restored cluster finds its former node."""

from __future__ import annotations

from msgspec.structs import replace

from manager.state.objects.node import Node
from manager.swarm.init import find_former_node, list_former_managers
from skep.api.types.nodes import NodeDescription
from tests.fakes.small_cluster import manager_node, worker_node


def _named(node: Node, hostname: str) -> Node:
    return replace(node, description=NodeDescription(Hostname=hostname))


def test_former_node_is_found_by_host_name_or_else_by_address() -> None:
    """A service that is pinned by a label to the volume's machine runs there again."""
    first, second = (_named(manager_node(number), f"host{number}") for number in (1, 2))
    managers = list_former_managers([first, second, _named(worker_node(1), "host3")])

    assert second is find_former_node(managers, "host2", "10.0.0.1:2377")
    assert first is find_former_node(managers, "new", "10.0.0.1:2377")
    assert find_former_node(managers, "host3", "10.0.0.9:2377") is None


def test_ambiguous_host_name_matches_no_former_node() -> None:
    managers = [_named(manager_node(number), "same") for number in (1, 2)]

    assert find_former_node(managers, "same", "10.0.0.1:2377") is None
