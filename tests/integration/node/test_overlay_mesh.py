"""The ingress routing mesh on the real kernel, including UDP, SCTP and IPv6."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from ipaddress import ip_address, ip_network
from itertools import product

import pytest

from engine.networks.adapters import nft_context
from engine.networks.ports.flows import FlowKind
from engine.networks.sandbox import HOST_NETNS, INGRESS_SANDBOX
from engine.overlay.doctor import diagnose
from engine.overlay.flows import age_flows
from engine.overlay.ingress import (
    SANDBOX_TABLE,
    close_ingress,
    map_gwbridge_addresses,
    new_host_mesh_table,
    open_ingress,
    set_published_services,
)
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.networking.overlay import OverlayService
from tests.integration.cluster.lan import run
from tests.integration.node.overlay_harness import (
    NET,
    OverlayNode,
    fetch_name,
    in_namespace,
    member,
    serve_name,
)
from tests.integration.node.routing_mesh import (
    PORT,
    addresses_of,
    netns_of,
    pair,
)
from tests.integration.node.sctp import raw_socket, receives_init, send_init

__all__ = ["pair"]

VIP = "10.0.7.100"


def publish(node: OverlayNode, protocol: str, targets: Mapping[str, int]) -> None:
    """Publish a service with these targets on a node."""
    service = OverlayService(
        id="s",
        names=("s",),
        ports=(PortConfig(Protocol=protocol, PublishedPort=PORT, TargetPort=PORT),),
        targets=targets,
    )
    node.run(set_published_services(node.overlay, NET, {"s": service}))


@contextmanager
def serve_udp(node: OverlayNode, name: str) -> Iterator[Callable[[], tuple[bytes, str]]]:
    """Yield a function that receives and answers a task's next datagram, returning its sender."""

    def bind() -> socket.socket:
        bound = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
        bound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        bound.bind(("::", PORT))
        bound.settimeout(3)
        return bound

    with node.inside(name, bind) as bound:

        def receive() -> tuple[bytes, str]:
            payload, sender = bound.recvfrom(100)
            bound.sendto(name.encode(), sender)
            source = ip_address(sender[0])
            return payload, str(getattr(source, "ipv4_mapped", None) or source)

        yield receive


@pytest.mark.parametrize("family", [4, 6])
def test_udp_flow_moves_to_another_task_when_its_task_is_gone(
    pair: list[OverlayNode], family: int
) -> None:
    """One socket keeps sending, so conntrack would otherwise pin the flow forever."""
    node1, node2 = pair
    address = node1.address if family == 4 else node1.address6
    client = in_namespace(node2.netns_path, lambda: _open_sender(family))
    publish(node1, "udp", {})
    with client, serve_udp(node1, "t1") as first, serve_udp(node2, "t2") as second:
        client.connect((address, PORT))
        client.send(b"too early")
        with pytest.raises(ConnectionRefusedError):
            client.recv(100)

        publish(node1, "udp", {"t1": 1})
        client.send(b"to the node's own")
        assert first() == (b"to the node's own", node2.address if family == 4 else node2.address6)
        assert client.recv(100) == b"t1"

        publish(node1, "udp", {"t2": 1})
        node1.stop("t1")
        client.send(b"to the other's")
        assert second() == (b"to the other's", addresses_of(11)[family == 6])
        assert client.recv(100) == b"t2"

        publish(node1, "udp", {})
        client.send(b"one more, for it has its grace period")
        assert second()[0].startswith(b"one more")
        assert client.recv(100) == b"t2"
        node1.start("t1", *addresses_of(1))
        with serve_udp(node1, "t1") as again:
            publish(node1, "udp", {"t1": 1})
            for _ in range(2):
                node1.run(age_flows(node1.overlay))
            client.send(b"the time is over")
            assert again()[0] == b"the time is over"


@pytest.mark.parametrize("family", [4, 6])
@pytest.mark.parametrize("task", ["t1", "t2"])
def test_udp_client_that_began_before_the_port_was_published_reaches_a_task(
    pair: list[OverlayNode], family: int, task: str
) -> None:
    node1, node2 = pair
    client = in_namespace(node2.netns_path, lambda: _open_sender(family))
    node1.run(set_published_services(node1.overlay, NET, {}, replace_all=True))
    with client, serve_udp(node1 if task == "t1" else node2, task) as receive:
        client.connect((node1.address if family == 4 else node1.address6, PORT))
        client.send(b"too early")
        with pytest.raises(ConnectionRefusedError):
            client.recv(100)

        publish(node1, "udp", {task: 1})
        client.send(b"published")

        assert receive()[0] == b"published"


def test_udp_client_reaches_a_remote_task_after_its_port_is_published_again(pair) -> None:
    """The host still forwards the flow, so the untranslated entry is in the ingress sandbox."""
    node1, node2 = pair
    client = in_namespace(node2.netns_path, lambda: _open_sender(4))
    sandbox_path = node1.overlay.links.namespace_path(INGRESS_SANDBOX)
    publish(node1, "udp", {"t2": 1})
    with client, serve_udp(node2, "t2") as receive:
        client.connect((node1.address, PORT))
        client.send(b"first")
        assert (receive()[0], client.recv(100)) == (b"first", b"t2")
        node1.run(set_published_services(node1.overlay, NET, {"s": None}))
        node1.run(node1.overlay.flows.delete([sandbox_path], addresses_of(2), FlowKind.DATAGRAMS))
        client.send(b"closed")
        with pytest.raises(ConnectionRefusedError):
            client.recv(100)

        publish(node1, "udp", {"t2": 1})
        client.send(b"published")

        assert receive()[0] == b"published"


def test_blue_green_switch_is_atomic(pair, monkeypatch) -> None:
    """Both nftables tables are read after each transaction, for every placement of tasks."""
    node1, node2 = pair
    node1.start("t3", *addresses_of(3))
    node1.set_members(
        {"t3": member(None, "t3", *addresses_of(3)), "t4": member(node2, "t4", *addresses_of(4))}
    )
    env, apply, history = node1.overlay, node1.overlay.nft.run, []
    outside = map_gwbridge_addresses(env, NET)
    tasks = {
        f"{outside.get(target, target)} . {PORT}": f"t{n}"
        for n in range(1, 5)
        for target in addresses_of(n)
    }

    async def targets(path, table):
        return (await env.nft.read_target_weights(path, table)).get(f"tcp . {PORT}", {})

    async def apply_and_read(*transaction):
        await apply(*transaction)
        host_targets = await targets(HOST_NETNS, new_host_mesh_table(env).table)
        ingress_targets = await targets(
            env.networks.links.namespace_path(INGRESS_SANDBOX), SANDBOX_TABLE
        )
        remote = [tasks[target] for target in ingress_targets] or ["nobody"]
        history.append(
            {
                name
                for target in host_targets
                for name in ([tasks[target]] if target in tasks else remote)
            }
        )

    publish(node1, "tcp", {})
    monkeypatch.setattr(env.nft, "run", apply_and_read)
    for old, new in product(({"t1"}, {"t2"}, {"t1", "t2"}), ({"t3"}, {"t4"}, {"t3", "t4"})):
        publish(node1, "tcp", dict.fromkeys(old, 1) | dict.fromkeys(new, 0))
        history.clear()

        publish(node1, "tcp", dict.fromkeys(old, 0) | dict.fromkeys(new, 1))

        assert all(reachable and (reachable <= old or reachable <= new) for reachable in history), (
            old,
            new,
            history,
        )
        assert history == sorted(history, key=new.issuperset), "the old side came back"
        assert history[-1] == new
    monkeypatch.undo()


@pytest.mark.parametrize("protocol", ["tcp", "udp", "sctp"])
def test_doctor_needs_no_names_of_protocols(pair, monkeypatch, protocol) -> None:
    """The flag makes libnftables print numbers, as it does without /etc/protocols."""
    numeric_protocols = 1 << 7
    monkeypatch.setattr(nft_context, "_OUTPUT_JSON", nft_context._OUTPUT_JSON | numeric_protocols)
    node1, _ = pair
    node1.set_services({}, replace_all=True)
    publish(node1, protocol, {"t1": 1, "t2": 1})

    assert node1.run(diagnose(node1.overlay)) == []


def test_published_ports_work_after_a_reboot_and_doctor_reports_drift(
    pair: list[OverlayNode],
) -> None:
    """A reboot destroys the recorded sandbox, although its file may remain."""
    node1, node2 = pair

    node1.reboot()
    node1.set_members(
        {"t2": member(node2, "t2", *addresses_of(2)), "n1": member(None, "n1", *addresses_of(11))}
    )
    node1.set_services({}, replace_all=True)
    problems = node1.run(diagnose(node1.overlay))
    node1.run(open_ingress(node1.overlay, NET, addresses_of(11)))
    publish(node1, "udp", {"t2": 1})

    client = in_namespace(node2.netns_path, lambda: _open_sender(4))
    with client, serve_udp(node2, "t2") as receive:
        client.sendto(b"hello", (node1.address, PORT))
        assert receive() == (b"hello", addresses_of(11)[0])
    assert problems == ["network web_net: the node's sandbox on it is missing"]
    assert node1.run(diagnose(node1.overlay)) == []
    path = node1.env.links.namespace_path(INGRESS_SANDBOX)
    run("nsenter", f"--net={path}", "nft", "flush", "map", "inet", SANDBOX_TABLE, "slots4")
    assert node1.run(diagnose(node1.overlay)) == [
        f"published in the ingress sandbox: udp . {PORT} forwards to fd07::3 . {PORT} (1), "
        f"should forward to 10.0.7.3 . {PORT} (1), fd07::3 . {PORT} (1)"
    ]
    node1.run(close_ingress(node1.overlay))
    node1.run(open_ingress(node1.overlay, NET, addresses_of(11)))
    publish(node1, "udp", {"t2": 1})
    node1.run_on_host("nft", "flush", "set", "inet", "skep-ingress", "known")
    path = node1.env.links.namespace_path(INGRESS_SANDBOX)
    element = f"{{ tcp . {PORT} }}"
    run(
        "nsenter", f"--net={path}", "nft", "add", "element", "inet", SANDBOX_TABLE, "known", element
    )
    assert node1.run(diagnose(node1.overlay)) == [
        f"published ports on the host: udp . {PORT} is missing",
        f"published ports in the ingress sandbox: tcp . {PORT} is unexpected",
    ]


def test_sctp_reaches_local_and_remote_tasks(pair: list[OverlayNode]) -> None:
    """It works through both a published port and a VIP."""
    node1, node2 = pair

    for source, (node, name) in enumerate(((node1, "t1"), (node2, "t2")), start=5000):
        publish(node1, "sctp", {name: 1})
        node1.set_services(
            {"s": OverlayService(id="s", names=("s",), addresses=(VIP,), targets={name: 1})},
            replace_all=True,
        )
        for netns_path, address in (
            (node2.netns_path, node1.address),
            (netns_of(node1, "t1"), VIP),
        ):
            with (
                node.inside(name, raw_socket) as listener,
                in_namespace(netns_path, raw_socket) as client,
            ):
                send_init(client, address, PORT, source)
                assert receives_init(listener, PORT)


@pytest.mark.parametrize("br_netfilter", ["0", "1"])
def test_task_reaches_published_port_at_own_node_but_not_its_neighbour(
    pair: list[OverlayNode], br_netfilter: str
) -> None:
    node1, _ = pair
    for family in ("iptables", "ip6tables"):
        node1.run_on_host("sysctl", "-qew", f"net.bridge.bridge-nf-call-{family}={br_netfilter}")
    node1.start("t3", *addresses_of(3))
    publish(node1, "tcp", {"t1": 1})
    neighbour = map_gwbridge_addresses(node1.overlay, NET)[addresses_of(1)[0]]

    with serve_name(node1, "t1", PORT):
        answers = [
            fetch_name(node1, client, address, PORT, 20)
            for client in ("t3", "t1")
            for address in (node1.address, node1.address6)
        ]
        with pytest.raises(OSError, match=r"timed out|No route"):
            fetch_name(node1, "t3", neighbour, PORT, 0.5)

    assert answers == ["t1"] * 4


def test_clients_with_addresses_in_container_subnets_get_replies(pair: list[OverlayNode]) -> None:
    """Other clients keep their source addresses, also after a daemon restart."""
    node1, node2 = pair
    gwbridge = ip_network(node1.env.store.get("docker_gwbridge").subnets[0].subnet)
    overlapping = ["10.0.7.200", str(gwbridge[200]), "fd07::c8"]
    for address in overlapping:
        node2.run_on_host("ip", "address", "add", address, "dev", "lo")
    for gateway in (node2.address, node2.address6):
        node1.run_on_host("ip", "route", "replace", "default", "via", gateway)

    def exchange(source: str, receive: Callable[[], tuple[bytes, str]]) -> tuple[str, bytes]:
        family = socket.AF_INET6 if ":" in source else socket.AF_INET
        with in_namespace(
            node2.netns_path, lambda: socket.socket(family, socket.SOCK_DGRAM)
        ) as client:
            client.settimeout(20)
            client.bind((source, 0))
            client.sendto(b"hello", (node1.address6 if ":" in source else node1.address, PORT))
            return receive()[1], client.recv(100)

    with serve_udp(node1, "t1") as local, serve_udp(node2, "t2") as remote:
        publish(node1, "udp", {"t2": 1})
        assert [exchange(source, remote)[1] for source in overlapping] == [b"t2"] * 3
        publish(node1, "udp", {"t1": 1})
        assert [exchange(source, local)[1] for source in overlapping] == [b"t1"] * 3
        node1.restart(["t1"])
        assert [exchange(source, local)[1] for source in overlapping] == [b"t1"] * 3
        assert exchange(node2.address, local) == (node2.address, b"t1")


def test_routes_and_masquerading_are_removed_with_the_last_container(
    pair: list[OverlayNode],
) -> None:
    node1, _ = pair
    subnet = node1.env.store.get("docker_gwbridge").subnets[0].subnet

    node1.stop("t1")
    node1.run(close_ingress(node1.overlay))

    routes = node1.run_on_host("ip", "route", "show", "dev", "docker_gwbridge").splitlines()
    assert [route.split()[0] for route in routes] == [subnet]
    assert "elements" not in node1.run_on_host("nft", "list", "set", "inet", "skep", "clients4")


def _open_sender(family: int) -> socket.socket:
    sender = socket.socket(socket.AF_INET if family == 4 else socket.AF_INET6, socket.SOCK_DGRAM)
    sender.bind(("", 5555))
    sender.settimeout(3)
    return sender
