"""Connections to targets of a service are counted on real kernel parts, where they begin."""

from __future__ import annotations

import socket
from collections.abc import Iterator

import pytest

from api.types.cluster_networks import PortConfig
from api.types.connections import ConnectionCount
from api.types.overlay import OverlayService
from engine.overlay.connections import CountingState, count_connections, stop_counting_host
from engine.overlay.ingress import close_ingress, open_ingress, set_published
from engine.overlay.networks import put_overlay
from tests.integration.node.overlay_harness import (
    NET,
    OverlayNode,
    exchange_members,
    fetch_name,
    in_namespace,
    member,
    network,
    overlay_nodes,
    serve_name,
    two_nodes,
)

VIP = "10.0.7.100"


@pytest.fixture
def pair() -> Iterator[list[OverlayNode]]:
    """Lend two nodes: a on the first uses the service of b, on the other."""
    with two_nodes() as nodes:
        exchange_members(*nodes)
        service = OverlayService(id="s", names=("web",), addresses=(VIP,), targets={"b": 1})
        for node in nodes:
            node.set_services({"s": service}, is_complete=True)
        yield nodes


def counted(
    node: OverlayNode, counting: CountingState, *services: str
) -> dict[tuple[str, int], object]:
    """Return what a node counts."""
    found = node.run(count_connections(node.overlay, counting, services))
    assert found is not None
    return dict(found)


def try_to_reach(node: OverlayNode, name: str, address: str, port: int, timeout_s: float) -> None:
    """Connect from a container to where nobody answers."""
    with pytest.raises(OSError, match=r"refused|timed out"):
        fetch_name(node, name, address, port, timeout_s)


def test_connections_are_counted_once_where_they_begin(pair: list[OverlayNode]) -> None:
    here, there = pair
    ours, theirs = CountingState(), CountingState()
    assert counted(here, ours, "s") == counted(there, theirs, "s") == {}

    with serve_name(there, "b"):
        assert {"b"} == {fetch_name(here, "a", VIP) for _ in range(20)}
    for _ in range(5):
        try_to_reach(here, "a", VIP, 81, 3)

    assert counted(here, ours, "s") == {
        ("b", 80): ConnectionCount(begun=20),
        ("b", 81): ConnectionCount(begun=5, refused=5),
    }
    assert counted(there, theirs, "s") == {}


def test_a_request_that_is_sent_again_is_one_connection_without_an_answer(
    pair: list[OverlayNode],
) -> None:
    """Its packets are lost on their way: the target's node would have nothing to count."""
    here, there = pair
    counting = CountingState()
    counted(here, counting, "s")
    there.run_in_overlay(
        "nft",
        "add table bridge t; add chain bridge t c { type filter hook "
        "prerouting priority 0; }; add rule bridge t c tcp dport 80 drop",
    )

    try_to_reach(here, "a", VIP, 80, 3.5)

    found = [counted(here, counting, "s") for _ in range(3)]
    assert found[-1] == {("b", 80): ConnectionCount(begun=1, unanswered=1)}


def test_what_is_not_asked_for_is_not_counted_and_leaves_nothing(pair: list[OverlayNode]) -> None:
    here, there = pair
    counting = CountingState()
    before = here.run_in_overlay("nft", "list", "tables"), here.run_on_host("nft", "list", "tables")
    assert counted(here, counting, "other") == {}
    counted(here, counting, "s")
    assert "skep-connections" in here.run_in_overlay("nft", "list", "tables")

    with serve_name(there, "b"):
        fetch_name(here, "a", VIP)
    assert counted(here, counting) == {}

    assert before == (
        here.run_in_overlay("nft", "list", "tables"),
        here.run_on_host("nft", "list", "tables"),
    )


def test_a_killed_daemon_leaves_a_table_that_the_next_one_takes_away(
    pair: list[OverlayNode],
) -> None:
    here, _ = pair
    counted(here, CountingState(), "s")

    assert counted(here, CountingState()) == {}

    assert "skep-connections" not in here.run_in_overlay("nft", "list", "tables")


def test_the_table_is_made_again_after_a_flush(pair: list[OverlayNode]) -> None:
    here, there = pair
    counting = CountingState()
    counted(here, counting, "s")
    here.run_in_overlay("nft", "flush", "ruleset")

    counted(here, counting, "s")
    counted(here, counting, "s")
    with serve_name(there, "b"):
        fetch_name(here, "a", "10.0.7.3")

    assert counted(here, counting, "s") == {("b", 80): ConnectionCount(begun=1)}


@pytest.fixture
def mesh() -> Iterator[list[OverlayNode]]:
    """Lend two nodes of an ingress network, with a task each; the first answers for both."""
    subnets = ("10.0.7.0/24", 4097), ("fd07::/64", 4098)
    own = "10.0.7.12", "fd07::c"
    with overlay_nodes(2) as nodes:
        here, there = nodes
        for number, node in enumerate(nodes, start=1):
            wanted = network(node.address, NET, *subnets, internal=False, is_ingress=True)
            node.run(put_overlay(node.overlay, wanted))
            node.start(f"t{number}", *_places(number))
        for node, first, second in ((here, None, there), (there, here, None)):
            members = {
                "t1": member(first, "t1", *_places(1)),
                "t2": member(second, "t2", *_places(2)),
                "n1": member(first, "n1", *own),
            }
            node.set_members(members, is_complete=True)
        here.run(open_ingress(here.overlay, NET, own))
        yield nodes
        here.run(close_ingress(here.overlay))


def _places(number: int) -> tuple[str, str]:
    return f"10.0.7.{number + 1}", f"fd07::{number + 1}"


@pytest.mark.parametrize("family", [4, 6])
@pytest.mark.parametrize(("task", "client"), [("t1", 1), ("t2", 1), ("t1", 0)])
def test_published_ports_count_for_the_task_behind_them(
    mesh: list[OverlayNode], family: int, task: str, client: int
) -> None:
    """The node's own task is reached by the host, the other one through the ingress sandbox."""
    here, there = mesh
    ports = tuple(PortConfig(PublishedPort=8000 + port, TargetPort=port) for port in (80, 81))
    service = OverlayService(id="s", names=("web",), targets={task: 1}, ports=ports)
    here.set_services({"s": service})
    here.run(set_published(here.overlay, NET, {"s": service}))
    counting = CountingState()
    counted(here, counting, "s")
    address = here.address if family == 4 else here.address6

    with serve_name({"t1": here, "t2": there}[task], task):
        assert task == knock(mesh[client], address, 8080)
    assert not knock(mesh[client], address, 8081)

    assert counted(here, counting, "s") == {
        (task, 80): ConnectionCount(begun=1),
        (task, 81): ConnectionCount(begun=1, refused=1),
    }
    here.run(stop_counting_host(here.overlay))
    assert "connections" not in here.run_on_host("nft", "list", "tables")


def knock(node: OverlayNode, address: str, port: int) -> str:
    """Return who answers a host at a published port, "" for nobody."""

    def work() -> str:
        try:
            with socket.create_connection((address, port), 3) as connection:
                return connection.recv(100).decode()
        except ConnectionRefusedError:
            return ""

    return in_namespace(node.netns_path, work)
