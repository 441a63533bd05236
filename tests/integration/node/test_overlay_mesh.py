"""Ports that services publish on all nodes, on real kernel parts: datagrams, SCTP, IPv6."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from ipaddress import ip_address, ip_network
from itertools import product
from pathlib import Path

import pytest

from api.types.cluster_networks import PortConfig
from api.types.overlay import OverlayService
from engine.networks.sandbox import HOST, INGRESS_SANDBOX
from engine.overlay.examine import examine
from engine.overlay.flows import age_flows
from engine.overlay.ingress import (
    SANDBOX_TABLE,
    close_ingress,
    gwbridge_addresses,
    host_mesh,
    open_ingress,
    set_published,
)
from engine.overlay.networks import put_overlay
from tests.integration.cluster.lan import run
from tests.integration.node.overlay_harness import (
    NET,
    OverlayNode,
    fetch_name,
    in_namespace,
    member,
    network,
    overlay_nodes,
    serve_name,
)
from tests.integration.node.sctp import hears_init, raw_socket, send_init

DUAL = (("10.0.7.0/24", 4097), ("fd07::/64", 4098))
PORT = 7000
VIP = "10.0.7.100"

Place = tuple[str, str]


@pytest.fixture
def pair() -> Iterator[list[OverlayNode]]:
    """Lend two nodes with the ingress network: the task t1 on the first, t2 on the other."""
    with overlay_nodes(2) as nodes:
        one, other = nodes
        for number, node in enumerate(nodes, start=1):
            wanted = network(node.address, NET, *DUAL, internal=False, is_ingress=True)
            node.run(put_overlay(node.overlay, wanted))
            node.start(f"t{number}", *both(number))
        for node, first, second in ((one, None, other), (other, one, None)):
            places = {"t1": first, "t2": second, "n1": first, "n2": second}
            node.set_members(
                {
                    name: member(at, name, *both(number))
                    for number, (name, at) in zip((1, 2, 11, 12), places.items(), strict=True)
                },
                is_complete=True,
            )
        for number, node in enumerate(nodes, start=11):
            node.run(open_ingress(node.overlay, NET, both(number)))
        yield nodes
        for node in nodes:
            node.run(close_ingress(node.overlay))


def both(number: int) -> Place:
    """Return a member's addresses on the network."""
    return f"10.0.7.{number + 1}", f"fd07::{number + 1:x}"


def publish(node: OverlayNode, protocol: str, targets: Mapping[str, int]) -> None:
    """Have a node answer for a service with these targets."""
    service = OverlayService(
        id="s",
        names=("s",),
        ports=(PortConfig(Protocol=protocol, PublishedPort=PORT, TargetPort=PORT),),
        targets=targets,
    )
    node.run(set_published(node.overlay, NET, {"s": service}))


@contextmanager
def listening(node: OverlayNode, name: str) -> Iterator[Callable[[], tuple[bytes, str]]]:
    """Lend a function that waits for the next datagram to a task, and answers it; and from whom."""

    def bind() -> socket.socket:
        bound = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
        bound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        bound.bind(("::", PORT))
        bound.settimeout(3)
        return bound

    with node.inside(name, bind) as bound:

        def heard() -> tuple[bytes, str]:
            payload, sender = bound.recvfrom(100)
            bound.sendto(name.encode(), sender)
            source = ip_address(sender[0])
            return payload, str(getattr(source, "ipv4_mapped", None) or source)

        yield heard


@pytest.mark.parametrize("family", [4, 6])
def test_datagrams_go_on_to_another_task_when_theirs_is_gone(
    pair: list[OverlayNode], family: int
) -> None:
    """One socket sends all along: connection tracking would keep it where it was for ever."""
    one, other = pair
    where = one.address if family == 4 else one.address6
    client = in_namespace(other.netns_path, lambda: _sender(family))
    publish(one, "udp", {})
    with client, listening(one, "t1") as first, listening(other, "t2") as second:
        client.connect((where, PORT))
        client.send(b"too early")
        with pytest.raises(ConnectionRefusedError):
            client.recv(100)

        publish(one, "udp", {"t1": 1})
        client.send(b"to the node's own")
        assert first() == (b"to the node's own", other.address if family == 4 else other.address6)
        assert client.recv(100) == b"t1"

        publish(one, "udp", {"t2": 1})
        one.stop("t1")
        client.send(b"to the other's")
        assert second() == (b"to the other's", both(11)[family == 6])
        assert client.recv(100) == b"t2"

        publish(one, "udp", {})
        client.send(b"one more, for it has its grace period")
        assert second()[0].startswith(b"one more")
        assert client.recv(100) == b"t2"
        one.start("t1", *both(1))
        with listening(one, "t1") as again:
            publish(one, "udp", {"t1": 1})
            for _ in range(2):
                one.run(age_flows(one.overlay))
            client.send(b"the time is over")
            assert again()[0] == b"the time is over"


def test_a_switch_neither_mixes_the_sides_nor_leaves_a_gap(pair, monkeypatch) -> None:
    """The kernel's two tables are read after each transaction, wherever the sides have tasks."""
    one, other = pair
    one.start("t3", *both(3))
    one.set_members({"t3": member(None, "t3", *both(3)), "t4": member(other, "t4", *both(4))})
    env, apply, seen = one.overlay, one.overlay.nft.run, []
    outside = gwbridge_addresses(env, NET)
    tasks = {f"{outside.get(it, it)} . {PORT}": f"t{n}" for n in range(1, 5) for it in both(n)}

    async def targets(path, table):
        return (await env.nft.slots(path, table)).get(f"tcp . {PORT}", {})

    async def apply_and_read(*transaction):
        await apply(*transaction)
        here = await targets(HOST, host_mesh(env).table)
        there = await targets(env.networks.links.namespace_path(INGRESS_SANDBOX), SANDBOX_TABLE)
        remote = [tasks[it] for it in there] or ["nobody"]
        seen.append({name for it in here for name in ([tasks[it]] if it in tasks else remote)})

    publish(one, "tcp", {})
    monkeypatch.setattr(env.nft, "run", apply_and_read)
    for old, new in product(({"t1"}, {"t2"}, {"t1", "t2"}), ({"t3"}, {"t4"}, {"t3", "t4"})):
        publish(one, "tcp", dict.fromkeys(old, 1) | dict.fromkeys(new, 0))
        seen.clear()

        publish(one, "tcp", dict.fromkeys(old, 0) | dict.fromkeys(new, 1))

        assert all(each and (each <= old or each <= new) for each in seen), (old, new, seen)
        assert seen == sorted(seen, key=new.issuperset), "the old side came back"
        assert seen[-1] == new
    monkeypatch.undo()


def test_ports_are_answered_after_a_boot_and_the_doctor_knows_when_they_are_not(
    pair: list[OverlayNode],
) -> None:
    """The sandbox on record is gone with the boot, though its file may be there."""
    one, other = pair

    one.boot()
    one.set_members({"t2": member(other, "t2", *both(2)), "n1": member(None, "n1", *both(11))})
    one.set_services({}, is_complete=True)
    without = one.run(examine(one.overlay))
    one.run(open_ingress(one.overlay, NET, both(11)))
    publish(one, "udp", {"t2": 1})

    client = in_namespace(other.netns_path, lambda: _sender(4))
    with client, listening(other, "t2") as heard:
        client.sendto(b"hello", (one.address, PORT))
        assert heard() == (b"hello", both(11)[0])
    assert without == ["network web_net: the node's sandbox on it is missing"]
    assert one.run(examine(one.overlay)) == []
    path = one.env.links.namespace_path(INGRESS_SANDBOX)
    run("nsenter", f"--net={path}", "nft", "flush", "map", "inet", SANDBOX_TABLE, "slots4")
    assert one.run(examine(one.overlay)) == [
        f"published in the ingress sandbox: udp . {PORT} leads to fd07::3 . {PORT} (1), "
        f"should lead to 10.0.7.3 . {PORT} (1), fd07::3 . {PORT} (1)"
    ]
    one.run(close_ingress(one.overlay))
    one.run(open_ingress(one.overlay, NET, both(11)))
    publish(one, "udp", {"t2": 1})
    one.run_on_host("nft", "flush", "set", "inet", "skep-ingress", "known")
    path = one.env.links.namespace_path(INGRESS_SANDBOX)
    element = f"{{ tcp . {PORT} }}"
    run(
        "nsenter", f"--net={path}", "nft", "add", "element", "inet", SANDBOX_TABLE, "known", element
    )
    assert one.run(examine(one.overlay)) == [
        f"published ports on the host: udp . {PORT} is missing",
        f"published ports in the ingress sandbox: tcp . {PORT} is unexpected",
    ]


def test_sctp_is_led_to_tasks_here_and_there(pair: list[OverlayNode]) -> None:
    """And to a virtual address, too."""
    one, other = pair

    for source, (node, name) in enumerate(((one, "t1"), (other, "t2")), start=5000):
        publish(one, "sctp", {name: 1})
        one.set_services(
            {"s": OverlayService(id="s", names=("s",), addresses=(VIP,), targets={name: 1})},
            is_complete=True,
        )
        for place, address in ((other.netns_path, one.address), (inside(one, "t1"), VIP)):
            with node.inside(name, raw_socket) as heard, in_namespace(place, raw_socket) as client:
                send_init(client, address, PORT, source)
                assert hears_init(heard, PORT)


@pytest.mark.parametrize("br_netfilter", ["0", "1"])
def test_task_reaches_published_port_at_own_node_but_not_its_neighbour(
    pair: list[OverlayNode], br_netfilter: str
) -> None:
    one, _ = pair
    for family in ("iptables", "ip6tables"):
        one.run_on_host("sysctl", "-qew", f"net.bridge.bridge-nf-call-{family}={br_netfilter}")
    one.start("t3", *both(3))
    publish(one, "tcp", {"t1": 1})
    neighbour = gwbridge_addresses(one.overlay, NET)[both(1)[0]]

    with serve_name(one, "t1", PORT):
        answers = [
            fetch_name(one, client, address, PORT, 20)
            for client in ("t3", "t1")
            for address in (one.address, one.address6)
        ]
        with pytest.raises(OSError, match=r"timed out|No route"):
            fetch_name(one, "t3", neighbour, PORT, 0.5)

    assert answers == ["t1"] * 4


def test_clients_in_subnets_of_containers_are_answered(pair: list[OverlayNode]) -> None:
    """Clients elsewhere keep their addresses, also after a restart of the daemon."""
    one, other = pair
    gwbridge = ip_network(one.env.store.get("docker_gwbridge").subnets[0].subnet)
    hidden = ["10.0.7.200", str(gwbridge[200]), "fd07::c8"]
    for address in hidden:
        other.run_on_host("ip", "address", "add", address, "dev", "lo")
    for gateway in (other.address, other.address6):
        one.run_on_host("ip", "route", "replace", "default", "via", gateway)

    def exchange(source: str, heard: Callable[[], tuple[bytes, str]]) -> tuple[str, bytes]:
        family = socket.AF_INET6 if ":" in source else socket.AF_INET
        with in_namespace(
            other.netns_path, lambda: socket.socket(family, socket.SOCK_DGRAM)
        ) as client:
            client.settimeout(20)
            client.bind((source, 0))
            client.sendto(b"hello", (one.address6 if ":" in source else one.address, PORT))
            return heard()[1], client.recv(100)

    with listening(one, "t1") as local, listening(other, "t2") as remote:
        publish(one, "udp", {"t2": 1})
        assert [exchange(source, remote)[1] for source in hidden] == [b"t2"] * 3
        publish(one, "udp", {"t1": 1})
        assert [exchange(source, local)[1] for source in hidden] == [b"t1"] * 3
        one.restart(["t1"])
        assert [exchange(source, local)[1] for source in hidden] == [b"t1"] * 3
        assert exchange(other.address, local) == (other.address, b"t1")


def test_routes_and_masquerading_end_with_the_last_container(pair: list[OverlayNode]) -> None:
    one, _ = pair
    subnet = one.env.store.get("docker_gwbridge").subnets[0].subnet

    one.stop("t1")
    one.run(close_ingress(one.overlay))

    routes = one.run_on_host("ip", "route", "show", "dev", "docker_gwbridge").splitlines()
    assert [route.split()[0] for route in routes] == [subnet]
    assert "elements" not in one.run_on_host("nft", "list", "set", "inet", "skep", "clients4")


def inside(node: OverlayNode, name: str) -> Path:
    """Return where a task's network namespace is."""
    return Path(node.env.links.namespace_path(name))


def _sender(family: int) -> socket.socket:
    sender = socket.socket(socket.AF_INET if family == 4 else socket.AF_INET6, socket.SOCK_DGRAM)
    sender.bind(("", 5555))
    sender.settimeout(3)
    return sender
