"""Probes through real tunnels, and the withdrawal of the targets that they cannot reach.

The peer runs no prober, like a node whose daemon is away or of an earlier release.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from engine.networks.sandbox import INGRESS_SANDBOX
from engine.overlay.doctor import diagnose
from engine.overlay.ingress import close_ingress
from engine.overlay.networks import put_overlay
from engine.overlay.update import apply_update
from engine.paths.report import list_broken_paths, list_silent_nodes, probe_paths
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.monitoring.node_health import BrokenPath, PathFault
from skep.api.types.networking.overlay import Member, NetworkUpdate, OverlayService
from tests.integration.cluster.lan import run
from tests.integration.node.dns_client import resolve_addresses
from tests.integration.node.overlay_flows import (
    CLOSED_PORT,
    has_flow_to,
    netns_of,
    probing,
    start_connect,
    try_receive,
)
from tests.integration.node.overlay_harness import (
    NET,
    OverlayNode,
    fetch_name,
    in_namespace,
    network,
    overlay_nodes,
    receive_datagrams,
    serve_name,
)
from tests.support.waiting import wait_until

VIP = "10.0.7.100"
ADDRESSES = {"client": "10.0.7.2", "near": "10.0.7.3", "far": "10.0.7.4", "far2": "10.0.7.5"}
DEAD_MACHINE = "drop"


@pytest.fixture
def pair() -> Iterator[list[OverlayNode]]:
    with overlay_nodes(2) as nodes:
        yield nodes


@contextmanager
def firewall(node: OverlayNode, rule: str) -> Iterator[None]:
    """Apply a rule to the packets that arrive at a node."""
    chain = f'type filter hook prerouting priority -500; iifname "eth0" {rule};'
    node.run_on_host("nft", f"table inet provider {{ chain arriving {{ {chain} }}; }}")
    try:
        yield
    finally:
        node.run_on_host("nft", "delete table inet provider")


def deploy(
    pair: list[OverlayNode],
    *far_names: str,
    addresses: dict[str, str] = ADDRESSES,
    subnets: tuple[tuple[str, int], ...] = (),
    is_ingress: bool = False,
) -> None:
    """Start a client and the task `near` on the first node, and other tasks on the second."""
    homes = {"client": pair[0], "near": pair[0]} | dict.fromkeys(far_names, pair[1])
    members = [
        Member(id=name, addresses=(addresses[name],), node_id=at.address, node_address=at.address)
        for name, at in homes.items()
    ]
    if is_ingress:
        own_id = pair[0].address
        members += [Member(id=own_id, addresses=("10.0.7.9",), node_id=own_id, node_address=own_id)]
    ports = [PortConfig(Protocol=name, PublishedPort=80, TargetPort=80) for name in ("tcp", "udp")]
    service = OverlayService(
        id="web",
        names=("web",),
        addresses=(VIP,) if addresses is ADDRESSES else (),
        targets=dict.fromkeys(("near", *far_names), 1),
        ports=tuple(ports) if is_ingress else (),
    )
    for node in pair:
        record = network(
            node.address, NET, *subnets, internal=not is_ingress, is_ingress=is_ingress
        )
        node.run(put_overlay(node.overlay, record))
        for name in (name for name, at in homes.items() if at is node):
            node.start(name, addresses[name])
        update = NetworkUpdate(
            network_id=NET, members=tuple(members), services=(service,) if node is pair[0] else ()
        )
        node.run(apply_update(node.overlay, update, node.address))


def resolve_tasks(node: OverlayNode) -> set[str]:
    return set(resolve_addresses(str(netns_of(node, "client")), "tasks.web"))


def wait_for_fault(node: OverlayNode, fault: PathFault) -> BrokenPath:
    def has_fault() -> bool:
        return [path.fault for path in list_broken_paths(node.overlay)] == [fault]

    wait_until(has_fault, f"the fault {fault}", 30)
    return list_broken_paths(node.overlay)[0]


def test_dead_nodes_tasks_get_no_new_connections_until_it_returns(pair) -> None:
    node, peer = pair
    deploy(pair, "far")
    with probing(node), serve_name(node, "near"), serve_name(peer, "far"), ExitStack() as stack:
        established = stack.enter_context(
            node.inside("client", lambda: socket.create_connection((ADDRESSES["far"], 80), 30))
        )
        assert (established.recv(100), node.run(probe_paths(node.overlay))) == (b"far", ())

        with firewall(peer, DEAD_MACHINE):
            established.sendall(b"still here")
            wait_until(lambda: resolve_tasks(node) == {ADDRESSES["near"]}, "the withdrawal")
            wait_for_fault(node, PathFault.SILENT)
            assert list_silent_nodes(node.overlay) == {peer.address}
            assert {fetch_name(node, "client", VIP) for _ in range(20)} == {"near"}
            assert node.run(diagnose(node.overlay)) == []

        wait_until(lambda: fetch_name(node, "client", VIP) == "far", "the return")
        assert established.recv(100) == b"far:still here"
        assert (len(resolve_tasks(node)), list_broken_paths(node.overlay)) == (2, ())


def test_closed_port_is_reported_with_the_peer_and_the_port(pair) -> None:
    node, peer = pair
    deploy(pair, "far")
    with firewall(peer, CLOSED_PORT), probing(node):
        assert wait_for_fault(node, PathFault.BLOCKED) == BrokenPath(
            node_id=peer.address,
            address=peer.address,
            fault=PathFault.BLOCKED,
            port=4789,
            network_ids=(NET,),
        )
        assert list_silent_nodes(node.overlay) == set()


def test_path_that_loses_large_packets_reports_its_mtu_and_keeps_its_targets(pair) -> None:
    node, peer = pair
    deploy(pair, "far")
    with probing(node):
        with firewall(peer, "meta length > 1400 drop"):
            assert wait_for_fault(node, PathFault.LOSES_LARGE_PACKETS).mtu_bytes == 1400
            assert len(resolve_tasks(node)) == 2

        wait_until(lambda: node.run(probe_paths(node.overlay)) == (), "the repair", 30)


@pytest.mark.parametrize("ignores_pings", [False, True])
@pytest.mark.parametrize(
    ("subnets", "addresses"),
    [
        ((("10.0.7.0/24", 4097), ("10.0.8.0/24", 4098)), ("10.0.7.2", "10.0.7.3", "10.0.8.4")),
        ((("fd00:7::/64", 4097),), ("fd00:7::2", "fd00:7::3", "fd00:7::4")),
    ],
    ids=["two subnets", "IPv6"],
)
def test_kernel_of_a_task_answers(pair, subnets, addresses, ignores_pings) -> None:
    node, peer = pair
    deploy(pair, "far", addresses=dict(zip(ADDRESSES, addresses, strict=False)), subnets=subnets)
    for name in ("ipv4/icmp_echo_ignore_all", "ipv6/icmp/echo_ignore_all"):
        setting = Path("/proc/sys/net", name)
        peer.inside("far", lambda at=setting: at.write_text(str(int(ignores_pings))))
    with probing(node):
        with firewall(peer, CLOSED_PORT):
            wait_until(
                lambda: bool(node.overlay.state.find(NET).unreachable_addresses), "the withdrawal"
            )

        wait_until(lambda: not node.overlay.state.find(NET).unreachable_addresses, "an answer")
        assert node.run(probe_paths(node.overlay)) == ()


def test_task_that_ends_does_not_condemn_its_node(pair) -> None:
    """No manager tells the node of the end."""
    node, peer = pair
    deploy(pair, "far", "far2")
    with probing(node):
        assert node.run(probe_paths(node.overlay)) == ()

        peer.stop("far")

        assert node.run(probe_paths(node.overlay)) == ()
        assert not node.overlay.state.find(NET).unreachable_addresses


def test_answered_clients_keep_a_task_that_drops_all_probes(pair) -> None:
    node, peer = pair
    deploy(pair, "far")
    only_http = "type filter hook input priority 0; policy drop; tcp dport 80 accept;"
    script = f"table inet strict {{ chain arriving {{ {only_http} }}; }}"
    run("nsenter", f"--net={netns_of(peer, 'far')}", "nft", script)
    with probing(node), serve_name(peer, "far"):
        wait_until(
            lambda: bool(node.overlay.state.find(NET).unreachable_addresses), "the withdrawal"
        )

        def is_restored() -> bool:
            fetch_name(node, "client", ADDRESSES["far"])
            return not node.overlay.state.find(NET).unreachable_addresses

        wait_until(is_restored, "traffic to count as an answer")


def test_pending_connections_and_datagrams_at_a_published_port_move(pair) -> None:
    node, peer = pair
    deploy(pair, "far", is_ingress=True)
    with ExitStack() as stack:
        stack.callback(lambda: node.run(close_ingress(node.overlay)))
        stack.enter_context(serve_name(node, "near"))
        receive = stack.enter_context(receive_datagrams(node, "near", 80))
        stack.enter_context(firewall(peer, CLOSED_PORT))
        clients = [
            stack.enter_context(start_connect(peer.netns_path, node.address)) for _ in range(30)
        ]
        senders = [
            stack.enter_context(
                in_namespace(peer.netns_path, lambda: socket.socket(type=socket.SOCK_DGRAM))
            )
            for _ in range(30)
        ]
        for sender in senders:
            sender.sendto(b"pin", (node.address, 80))
        assert has_flow_to(netns_of(node, INGRESS_SANDBOX), ADDRESSES["far"])

        stack.enter_context(probing(node))

        for client in clients:
            wait_until(lambda at=client: try_receive(at) == b"near", "the connection to move", 30)
        for number, sender in enumerate(senders):

            def arrives(sender=sender, payload=b"%d" % number) -> bool:
                sender.sendto(payload, (node.address, 80))
                try:
                    while receive(0.2) != payload:
                        pass
                except TimeoutError:
                    return False
                return True

            wait_until(arrives, "the flow to move")


def test_probes_continue_on_a_tunnel_that_was_created_again(pair) -> None:
    node, peer = pair
    deploy(pair, "far")
    with probing(node):
        assert node.run(probe_paths(node.overlay)) == ()

        node.run_in_overlay("ip", "link", "delete", "vx4097")
        node.put_network(name="renamed")

        with firewall(peer, CLOSED_PORT):
            wait_until(lambda: len(resolve_tasks(node)) == 1, "the withdrawal")
        wait_until(lambda: len(resolve_tasks(node)) == 2, "an answer")
