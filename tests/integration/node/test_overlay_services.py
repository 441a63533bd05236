"""Services on overlay networks: VIPs, load balancing, draining and DNS names."""

from __future__ import annotations

import socket
from collections import Counter
from collections.abc import Iterator

import pytest

from engine.overlay.networks import set_targets
from skep.api.types.networking.overlay import OverlayService, TargetsChange
from tests.integration.node.dns_client import resolve_addresses
from tests.integration.node.overlay_harness import (
    NET,
    OverlayNode,
    fetch_name,
    member,
    overlay_nodes,
    receive_datagrams,
    serve_name,
)

VIP = "10.0.7.100"


@pytest.fixture
def pair() -> Iterator[list[OverlayNode]]:
    """Yield two nodes: the client c and the task t1 on the first, t2 on the second."""
    with overlay_nodes(2) as nodes:
        for node in nodes:
            node.put_network()
        node1, node2 = nodes
        node1.start("c", "10.0.7.2")
        node1.start("t1", "10.0.7.3")
        node2.start("t2", "10.0.7.4")
        for node, first, second in ((node1, None, node2), (node2, node1, None)):
            node.set_members(
                {
                    "c": member(first, "c", "10.0.7.2"),
                    "t1": member(first, "web.1.t1", "10.0.7.3"),
                    "t2": member(second, "web.2.t2", "10.0.7.4"),
                },
                replace_all=True,
            )
        yield nodes


def web_service(**targets: int) -> dict[str, OverlayService | None]:
    """Return the service with these targets."""
    return {
        "web": OverlayService(id="web", names=("web", "www"), addresses=(VIP,), targets=targets)
    }


def resolve(node: OverlayNode, name: str) -> list[str]:
    """Resolve a name from the container c."""
    return resolve_addresses(node.env.links.namespace_path("c"), name)


def test_vip_balances_connections_over_tasks_on_both_nodes(pair: list[OverlayNode]) -> None:
    node1, node2 = pair
    node1.set_services(web_service(t1=1, t2=1), replace_all=True)

    with serve_name(node1, "t1"), serve_name(node2, "t2"):
        responses = Counter(fetch_name(node1, "c", VIP) for _ in range(60))

    assert set(responses) == {"t1", "t2"}
    assert min(responses.values()) >= 12


def test_incremental_target_changes_update_dns_and_balancing(pair: list[OverlayNode]) -> None:
    node1, node2 = pair
    node1.set_services(web_service(t1=1), replace_all=True)

    def change(*removed: str, **targets: int) -> None:
        changes = [TargetsChange(service_id="web", targets=targets, removed=removed)]
        node1.run(set_targets(node1.overlay, NET, changes))

    with serve_name(node1, "t1"), serve_name(node2, "t2"):
        change(t2=1)
        both = {fetch_name(node1, "c", VIP) for _ in range(30)}, {*resolve(node1, "tasks.web")}
        change("t1")
        remaining = {fetch_name(node1, "c", VIP) for _ in range(10)}, {*resolve(node1, "tasks.web")}
        # The member may be removed before its target.
        node1.set_members({"t2": None})
        change("t2", t1=1)
        last = {fetch_name(node1, "c", VIP) for _ in range(10)}, {*resolve(node1, "tasks.web")}

    assert both == ({"t1", "t2"}, {"10.0.7.3", "10.0.7.4"})
    assert remaining == ({"t2"}, {"10.0.7.4"})
    assert last == ({"t1"}, {"10.0.7.3"})


def test_weights_are_obeyed(pair: list[OverlayNode]) -> None:
    """A canary rollout gives a new version a small weight at first."""
    node1, node2 = pair
    node1.set_services(web_service(t1=9, t2=1), replace_all=True)

    with serve_name(node1, "t1"), serve_name(node2, "t2"):
        responses = Counter(fetch_name(node1, "c", VIP) for _ in range(60))

    assert responses["t1"] > 3 * responses["t2"]


def test_drained_task_keeps_its_connections_and_gets_no_new_ones(pair: list[OverlayNode]) -> None:
    """Conntrack pins existing connections, and the maps apply only to new ones."""
    node1, node2 = pair
    node1.set_services(web_service(t2=1), replace_all=True)

    with serve_name(node1, "t1"), serve_name(node2, "t2"):
        old = node1.inside("c", lambda: socket.create_connection((VIP, 80), 3))
        with old:
            assert old.recv(100) == b"t2"
            node1.set_services(web_service(t1=1))
            fresh = {fetch_name(node1, "c", VIP) for _ in range(10)}
            old.sendall(b"still there?")
            assert old.recv(100) == b"t2:still there?"

    assert fresh == {"t1"}


def test_task_reaches_its_own_service(pair: list[OverlayNode]) -> None:
    """The same holds even if the connection is balanced to the task itself."""
    node1, _ = pair
    node1.set_services(web_service(t1=1), replace_all=True)

    with serve_name(node1, "t1"):
        assert fetch_name(node1, "t1", VIP) == "t1"


def test_service_without_tasks_refuses_immediately(pair: list[OverlayNode]) -> None:
    """The client does not have to wait for a timeout."""
    node1, _ = pair
    node1.set_services(web_service(), replace_all=True)

    with pytest.raises(ConnectionRefusedError):
        fetch_name(node1, "c", VIP)


def test_container_started_later_reaches_existing_services(pair: list[OverlayNode]) -> None:
    _, node2 = pair
    node2.set_services(web_service(t2=1), replace_all=True)
    node2.start("late", "10.0.7.9")

    with serve_name(node2, "t2"):
        assert fetch_name(node2, "late", VIP) == "t2"


def test_load_balancing_survives_a_daemon_restart(pair: list[OverlayNode]) -> None:
    """The old table keeps serving until the next complete update."""
    node1, node2 = pair
    node1.set_services(web_service(t2=1), replace_all=True)

    node1.restart(["c", "t1"])
    with serve_name(node1, "t1"), serve_name(node2, "t2"):
        before = fetch_name(node1, "c", VIP)
        node1.set_members(
            {
                "c": member(None, "c", "10.0.7.2"),
                "t1": member(None, "web.1.t1", "10.0.7.3"),
                "t2": member(node2, "web.2.t2", "10.0.7.4"),
            },
            replace_all=True,
        )
        node1.set_services(web_service(t1=1), replace_all=True)
        after = {fetch_name(node1, "c", VIP) for _ in range(6)}

    assert (before, after) == ("t2", {"t1"})


def test_service_and_task_names_resolve(pair: list[OverlayNode]) -> None:
    """These are the name forms that Docker supports."""
    node1, _ = pair
    node1.set_services(web_service(t1=1, t2=1), replace_all=True)

    def lookup(name: str) -> set[str]:
        return set(resolve(node1, name))

    assert lookup("web") == lookup("www") == lookup("web.web_net") == {VIP}
    assert lookup("tasks.web") == {"10.0.7.3", "10.0.7.4"}
    assert lookup("web.2.t2") == {"10.0.7.4"}
    node1.set_services(web_service(t1=1))
    assert lookup("tasks.web") == {"10.0.7.3"}
    node1.set_services({"web": None})
    assert lookup("web") == lookup("tasks.web") == set()


def test_longest_names_resolve(pair: list[OverlayNode]) -> None:
    """A service name has 63 characters, and a task name adds the node id and the task id."""
    node1, _ = pair
    long = "s" * 63
    task = f"{long}.{'n' * 25}.{'t' * 25}"
    node1.set_members({"t1": member(None, task, "10.0.7.3")})
    service = OverlayService(id=long, names=(long,), addresses=(VIP,), targets={"t1": 1})
    node1.set_services({"long": service}, replace_all=True)

    assert resolve(node1, long) == resolve(node1, f"{long}.web_net") == [VIP]
    assert resolve(node1, f"tasks.{long}.web_net") == resolve(node1, task) == ["10.0.7.3"]


def test_dnsrr_mode_rotates_task_addresses(pair: list[OverlayNode]) -> None:
    node1, _ = pair
    service = OverlayService(id="web", names=("web",), targets={"t1": 1, "t2": 1})
    node1.set_services({"web": service}, replace_all=True)

    answers = [resolve(node1, "web") for _ in range(4)]

    assert {frozenset(addresses) for addresses in answers} == {frozenset({"10.0.7.3", "10.0.7.4"})}
    assert len({addresses[0] for addresses in answers}) == 2


def test_udp_flow_leaves_a_removed_task(pair: list[OverlayNode]) -> None:
    """UDP flows have no end that conntrack could see, so one socket could stay pinned forever."""
    node1, node2 = pair
    node1.set_services(web_service(t2=1), replace_all=True)
    with (
        receive_datagrams(node2, "t2") as receive_at_t2,
        receive_datagrams(node1, "t1") as receive_at_t1,
    ):
        sender = node1.inside("c", lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        with sender:
            sender.bind(("", 5555))
            sender.sendto(b"first", (VIP, 7000))
            first = receive_at_t2(3)
            node1.set_services(web_service(t1=1))
            node1.set_members({"t2": None})
            sender.sendto(b"second", (VIP, 7000))

            assert (first, receive_at_t1(3)) == (b"first", b"second")
