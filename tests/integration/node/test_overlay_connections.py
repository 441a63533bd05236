"""Connections to service tasks are counted on the client's node, on the real kernel."""

from __future__ import annotations

import socket
from collections.abc import Iterator

import pytest

from engine.overlay.connections import CountingState, count_connections, stop_counting_host
from engine.overlay.ingress import close_ingress, open_ingress, set_published_services
from engine.overlay.networks import put_overlay
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.deploys.connections import ConnectionCount
from skep.api.types.networking.overlay import OverlayService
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
    """Yield two nodes: client a on the first, and a service with task b on the second."""
    with two_nodes() as nodes:
        exchange_members(*nodes)
        service = OverlayService(id="s", names=("web",), addresses=(VIP,), targets={"b": 1})
        for node in nodes:
            node.set_services({"s": service}, replace_all=True)
        yield nodes


def read_counters(
    node: OverlayNode, counting: CountingState, *services: str
) -> dict[tuple[str, int], object]:
    """Return a node's connection counters for these services."""
    counters = node.run(count_connections(node.overlay, counting, services))
    assert counters is not None
    return dict(counters)


def assert_unreachable(
    node: OverlayNode, name: str, address: str, port: int, timeout_s: float
) -> None:
    """Connect from a container, and expect a refusal or a timeout."""
    with pytest.raises(OSError, match=r"refused|timed out"):
        fetch_name(node, name, address, port, timeout_s)


def test_connections_are_counted_only_on_the_client_node(pair: list[OverlayNode]) -> None:
    local, remote = pair
    local_state, remote_state = CountingState(), CountingState()
    assert read_counters(local, local_state, "s") == read_counters(remote, remote_state, "s") == {}

    with serve_name(remote, "b"):
        assert {fetch_name(local, "a", VIP) for _ in range(20)} == {"b"}
    for _ in range(5):
        assert_unreachable(local, "a", VIP, 81, 3)

    assert read_counters(local, local_state, "s") == {
        ("b", 80): ConnectionCount(begun=20),
        ("b", 81): ConnectionCount(begun=5, refused=5),
    }
    assert read_counters(remote, remote_state, "s") == {}


def test_retransmitted_syn_counts_as_one_unanswered_connection(
    pair: list[OverlayNode],
) -> None:
    """The packets are dropped on the way, so the target's node could not count them."""
    local, remote = pair
    counting = CountingState()
    read_counters(local, counting, "s")
    remote.run_in_overlay(
        "nft",
        "add table bridge t; add chain bridge t c { type filter hook "
        "prerouting priority 0; }; add rule bridge t c tcp dport 80 drop",
    )

    assert_unreachable(local, "a", VIP, 80, 3.5)

    counters = [read_counters(local, counting, "s") for _ in range(3)]
    assert counters[-1] == {("b", 80): ConnectionCount(begun=1, unanswered=1)}


def test_unrequested_services_are_not_counted_and_leave_no_table(pair: list[OverlayNode]) -> None:
    local, remote = pair
    counting = CountingState()
    before = (
        local.run_in_overlay("nft", "list", "tables"),
        local.run_on_host("nft", "list", "tables"),
    )
    assert read_counters(local, counting, "other") == {}
    read_counters(local, counting, "s")
    assert "skep-connections" in local.run_in_overlay("nft", "list", "tables")

    with serve_name(remote, "b"):
        fetch_name(local, "a", VIP)
    assert read_counters(local, counting) == {}

    assert before == (
        local.run_in_overlay("nft", "list", "tables"),
        local.run_on_host("nft", "list", "tables"),
    )


def test_counter_table_of_a_killed_daemon_is_removed_by_the_next(
    pair: list[OverlayNode],
) -> None:
    local, _ = pair
    read_counters(local, CountingState(), "s")

    assert read_counters(local, CountingState()) == {}

    assert "skep-connections" not in local.run_in_overlay("nft", "list", "tables")


def test_counter_table_is_recreated_after_a_flush(pair: list[OverlayNode]) -> None:
    local, remote = pair
    counting = CountingState()
    read_counters(local, counting, "s")
    local.run_in_overlay("nft", "flush", "ruleset")

    read_counters(local, counting, "s")
    read_counters(local, counting, "s")
    with serve_name(remote, "b"):
        fetch_name(local, "a", "10.0.7.3")

    assert read_counters(local, counting, "s") == {("b", 80): ConnectionCount(begun=1)}


@pytest.fixture
def mesh() -> Iterator[list[OverlayNode]]:
    """Yield two ingress nodes with one task each; the first publishes the port for both."""
    subnets = ("10.0.7.0/24", 4097), ("fd07::/64", 4098)
    ingress_addresses = "10.0.7.12", "fd07::c"
    with overlay_nodes(2) as nodes:
        local, remote = nodes
        for number, node in enumerate(nodes, start=1):
            record = network(node.address, NET, *subnets, internal=False, is_ingress=True)
            node.run(put_overlay(node.overlay, record))
            node.start(f"t{number}", *_task_addresses(number))
        for node, first, second in ((local, None, remote), (remote, local, None)):
            members = {
                "t1": member(first, "t1", *_task_addresses(1)),
                "t2": member(second, "t2", *_task_addresses(2)),
                "n1": member(first, "n1", *ingress_addresses),
            }
            node.set_members(members, replace_all=True)
        local.run(open_ingress(local.overlay, NET, ingress_addresses))
        yield nodes
        local.run(close_ingress(local.overlay))


def _task_addresses(number: int) -> tuple[str, str]:
    return f"10.0.7.{number + 1}", f"fd07::{number + 1}"


@pytest.mark.parametrize("family", [4, 6])
@pytest.mark.parametrize(("task", "client"), [("t1", 1), ("t2", 1), ("t1", 0)])
def test_published_port_connections_are_counted_for_their_task(
    mesh: list[OverlayNode], family: int, task: str, client: int
) -> None:
    """The host reaches the local task directly, and the remote one via the ingress sandbox."""
    local, remote = mesh
    ports = tuple(PortConfig(PublishedPort=8000 + port, TargetPort=port) for port in (80, 81))
    service = OverlayService(id="s", names=("web",), targets={task: 1}, ports=ports)
    local.set_services({"s": service})
    local.run(set_published_services(local.overlay, NET, {"s": service}))
    counting = CountingState()
    read_counters(local, counting, "s")
    address = local.address if family == 4 else local.address6

    with serve_name({"t1": local, "t2": remote}[task], task):
        assert task == connect_from_host(mesh[client], address, 8080)
    assert not connect_from_host(mesh[client], address, 8081)

    assert read_counters(local, counting, "s") == {
        (task, 80): ConnectionCount(begun=1),
        (task, 81): ConnectionCount(begun=1, refused=1),
    }
    local.run(stop_counting_host(local.overlay))
    assert "connections" not in local.run_on_host("nft", "list", "tables")


def connect_from_host(node: OverlayNode, address: str, port: int) -> str:
    """Connect from a host to a published port; return the task's name, or "" if refused."""

    def work() -> str:
        try:
            with socket.create_connection((address, port), 3) as connection:
                return connection.recv(100).decode()
        except ConnectionRefusedError:
            return ""

    return in_namespace(node.netns_path, work)
