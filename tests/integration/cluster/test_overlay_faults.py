"""Overlay networks of five nodes: whole and apart, through faults, and with a user's stack."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from tests.integration.cluster.cpu_priority import prioritize_containers
from tests.integration.cluster.docker_cli import needs_docker_cli
from tests.integration.cluster.doctor import wait_until_doctor_passes
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.lan import kill_all, run
from tests.integration.cluster.overlay_tables import kernel_entries, wait_for_correct_tables
from tests.integration.cluster.persistent_connection import echo_connection
from tests.integration.cluster.services import create_service, wait_for_tasks, wait_until_empty
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.swarm import leader_of, wait_for_managers, wait_for_node_state
from tests.integration.cluster.test_overlay import (
    HOSTNAME_SERVER,
    SLEEP,
    create_network,
    host_netns,
    http_get,
    inspect_container,
    resolve,
    run_container,
    try_http_get,
)
from tests.integration.cluster.test_tasks import container_of, host_of
from tests.integration.node.node import wait_until
from tests.integration.node.overlay_harness import in_namespace

HOSTS = 5
MANAGERS = 3
HEARTBEAT = "3s"

PROBED = (
    "--health-cmd", "wget -q -O /dev/null http://127.0.0.1/", "--health-interval", "5m",
    "--health-start-interval", "100ms", "--health-start-period", "30s",
)  # fmt: skip


class Member(NamedTuple):
    """A container on a network: where its own network is, its addresses, and what it answers."""

    place: Path
    addresses: tuple[str, ...]
    name: str


def test_networks_are_whole_and_apart(swarm: Cluster) -> None:
    """From everywhere to everywhere, with both families; from one network nothing into another."""
    manager = swarm[0]
    create_network(manager, "plain_net", "--attachable", "-o", "com.docker.network.driver.mtu=1300")
    create_network(manager, "dual_net", "--ipv6", "--internal")
    for name in ("plain", "dual"):
        create_service(
            manager, name, "--mode", "global", "--network", f"{name}_net", *HOSTNAME_SERVER
        )
    plain = tasks_of(swarm, "plain", HOSTS)
    dual = tasks_of(swarm, "dual", HOSTS)
    for host in swarm[2:]:
        run_container(host, "alone", "--network", "plain_net", *HOSTNAME_SERVER)
        plain.append(member(inspect_container(host, "alone"), "plain_net"))

    for members in (plain, dual):
        wait_until(lambda at=members: misses(at, at, 5) == [], "all to be reached")  # type: ignore[misc] # bound
    assert {1, 2} == {len(each.addresses) for each in (*plain, *dual)}
    assert [] == hits(plain, dual) + hits(dual, plain)
    assert resolve(plain[0].place, "dual") == resolve(dual[0].place, "alone") == []
    assert "mtu 1300" in run("nsenter", f"--net={plain[0].place}", "ip", "link", "show", "eth0")
    wait_until_doctor_passes(swarm)
    for host in swarm[2:]:
        host.docker("rm", "-f", "alone")
    clear(swarm, "plain", "dual")


def tasks_of(swarm: Cluster, service: str, count: int) -> list[Member]:
    """Return the tasks of a service of a network of that name, once there are so many."""
    tasks = wait_for_tasks(swarm[0], service, count)
    return [member(container_of(swarm, each), f"{service}_net") for each in tasks]


def member(shown: dict[str, Any], network_name: str) -> Member:
    """Return a container as a member of a network."""
    settings = shown["NetworkSettings"]
    endpoint = settings["Networks"][network_name]
    own = endpoint["IPAddress"], endpoint["GlobalIPv6Address"]
    return Member(
        Path(settings["SandboxKey"]), tuple(each for each in own if each), shown["Id"][:12]
    )


def misses(sources: list[Member], targets: list[Member], limit_s: float) -> list[str]:
    """Return who is not reached from where, each asked by each."""
    pairs = [
        (source, target, address)
        for source in sources
        for target in targets
        for address in target.addresses
    ]
    with ThreadPoolExecutor(16) as pool:
        heard = pool.map(lambda pair: heard_at(pair[0].place, pair[2], limit_s), pairs)
        return [
            f"{source.name} -> {address}"
            for (source, target, address), answer in zip(pairs, heard, strict=True)
            if answer != target.name
        ]


def hits(sources: list[Member], targets: list[Member]) -> list[str]:
    """Return who is reached from where, though on other networks; one of the sources asks each."""
    return [
        f"{source.name} -> {address}"
        for source, target in zip(sources, targets, strict=False)
        for address in target.addresses
        if heard_at(source.place, address, 0.2)
    ]


def heard_at(place: Path, address: str, limit_s: float) -> str:
    """Return what is answered at an address within the limit, "" for nothing."""

    def ask() -> str:
        with socket.create_connection((address, 80), limit_s) as connection:
            connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
            return connection.makefile().read().splitlines()[-1]

    try:
        return in_namespace(place, ask)
    except (OSError, IndexError):
        return ""


def clear(swarm: Cluster, *names: str) -> None:
    """Remove services with networks of theirs, and see that nothing of these is left anywhere."""
    manager = swarm[0]
    manager.docker("service", "rm", *names)
    wait_until_empty(swarm)
    manager.docker("network", "rm", *(f"{name}_net" for name in names))
    for host in swarm:
        wait_until(
            lambda each=host: left(each) == [1, 1, 1],  # type: ignore[misc] # bound
            f"no more than the ingress network on {host.hostname}",
        )


def left(host: Host) -> list[int]:
    """Return how many networks, sandboxes, and links to the outside a host has."""
    links = host.run("ip", "-o", "link", "show", "type", "veth").splitlines()
    outside = [each for each in links if "docker_gwbridge" in each]
    spaces = [*(host.root / "exec" / "overlay").iterdir()]
    return [len(spaces), len(host.leftovers()["netns"]), len(outside)]


@needs_docker_cli(25)  # --health-start-interval
def test_tables_are_right_after_every_fault_and_what_works_goes_on(swarm: Cluster) -> None:
    """Nodes parted from one another, a leader killed, a node cut off: nothing stays of who went."""
    manager, far, cut = swarm[0], swarm[3], swarm[4]
    net = str(create_network(manager, "api_net")["Id"])
    on_net = ("--network", "api_net")
    create_service(manager, "box", "--mode", "global", *on_net, *SLEEP)
    create_service(
        manager, "api", "--replicas", "4", *on_net, "-p", "8080:80", *PROBED, *HOSTNAME_SERVER
    )
    wait_for_tasks(manager, "api", 4)
    boxes = {
        host_of(swarm, each).number: member(container_of(swarm, each), "api_net")
        for each in wait_for_tasks(manager, "box", HOSTS)
    }
    wait_for_correct_tables(swarm, net)
    lan = manager.network

    with echo_connection(boxes[3].place, boxes[4].place, boxes[4].addresses[0]) as connection:
        connection.wait_for_echo()
        lan.cut(3, to=[4])
        lan.cut(4, to=[3])
        manager.docker("service", "scale", "-d", "api=2")
        wait_for_tasks(manager, "api", 2)
        lan.heal()
        connection.wait_for_echo()
    wait_for_correct_tables(swarm, net)

    leader = leader_of(swarm[:MANAGERS])
    other = next(each for each in swarm[:MANAGERS] if each is not leader)
    (virtual,) = resolve(boxes[3].place, "api")
    mesh = host_netns(cut), far.address, 8080
    prioritize_containers(swarm)
    with steady_load(boxes[3].place, virtual, 80, 30) as inside, steady_load(*mesh, 30) as outside:
        leader.kill_manager()
        wait_until(lambda: is_scaled(other, "api=5"), "the next leader", 30)
        wait_for_tasks(other, "api", 5)
    assert inside.lost == outside.lost == []
    wait_for_managers(other, MANAGERS)
    wait_for_correct_tables(swarm, net)

    lan.partition(4)
    wait_for_node_state(other, cut, "Down")
    wait_for_tasks(other, "api", 5)
    other.docker("service", "scale", "-d", "api=3")
    wait_for_tasks(other, "api", 3)
    lan.heal()
    wait_for_node_state(other, cut, "Ready")
    wait_for_tasks(other, "box", HOSTS)
    wait_for_correct_tables(swarm, net)
    wait_until_doctor_passes(swarm)
    manager.docker("service", "rm", "box")
    clear(swarm, "api")


def is_scaled(manager: Host, wanted: str) -> bool:
    """Tell whether a service could be scaled."""
    return manager.docker("service", "scale", "-d", wanted, check=False).returncode == 0


def until_all(manager: Host, counts: dict[str, int]) -> None:
    """Wait until all services have so many tasks."""
    for name, count in counts.items():
        wait_for_tasks(manager, name, count)


# A page of web asks api, which asks db. The static wget of busybox finds no names.
PAGE = """#!/bin/sh
for ip in $(nslookup -type=a {name}); do :; done
echo
echo {own} $(wget -q -O - http://$ip/{path})
"""
STACK = """
version: "3.8"
x-server: &server
  image: busybox
  stop_grace_period: 1s
  command: ["sh", "-c", "echo rows > /w/index.html && exec httpd -f -p 80 -h /w"]
  healthcheck: {test: "wget -q -O /dev/null http://127.0.0.1/", interval: 1s, retries: 20}
services:
  web:
    <<: *server
    configs: [{source: web, target: /w/cgi-bin/page, mode: 0555}]
    ports: ["8080:80"]
    deploy: {replicas: 3, restart_policy: {delay: 0s}}
  api:
    <<: *server
    configs: [{source: api, target: /w/cgi-bin/page, mode: 0555}]
    deploy: {replicas: 5, restart_policy: {delay: 0s}}
  db:
    <<: *server
    configs: [{source: api, target: /w/cgi-bin/page, mode: 0555}]
    deploy: {placement: {constraints: ["node.hostname==host0"]}}
configs:
  web: {file: ./web}
  api: {file: ./api}
"""
GOOD = "web api rows"


class Reader(threading.Thread):
    """Requests the page from one node repeatedly; `lost` has the start and end of each failure."""

    def __init__(self, client: Path, host: Host) -> None:
        super().__init__(daemon=True)
        self._client = client
        self._host = host
        self._is_over = threading.Event()
        self.lost: list[tuple[float, float]] = []
        self.asked = 0

    def run(self) -> None:
        """Ask until it is over."""
        while not self._is_over.wait(0.25):
            began_s = time.monotonic()
            self.asked += 1
            if page(self._client, self._host) != GOOD:
                self.lost.append((began_s, time.monotonic()))

    def end(self) -> None:
        """Ask no more."""
        self._is_over.set()
        self.join(30)


def page(client: Path, host: Host) -> str:
    """Return the page of the stack by the port of a host, "" for none."""
    try:
        return http_get(client, host.address, 8080, "/cgi-bin/page")
    except (OSError, IndexError):
        return ""


@contextmanager
def reading(client: Path, hosts: Cluster) -> Iterator[dict[int, Reader]]:
    """Read the page by all of these hosts, all the while."""
    with ExitStack() as stack:
        readers = {host.number: Reader(client, host) for host in hosts}
        for reader in readers.values():
            reader.start()
            stack.callback(reader.end)
        yield readers


def test_a_stack_is_served_by_every_node_while_nodes_are_drained_and_die(
    swarm: Cluster, tmp_path: Path
) -> None:
    """Only what goes to or through the dead node fails, until its death is known."""
    manager, drained, dead = swarm[0], swarm[3], swarm[4]
    (tmp_path / "stack.yml").write_text(STACK)
    (tmp_path / "web").write_text(PAGE.format(name="api", own="web", path="cgi-bin/page"))
    (tmp_path / "api").write_text(PAGE.format(name="db", own="api", path=""))
    manager.docker("stack", "deploy", "-c", str(tmp_path / "stack.yml"), "shop")
    counts = {"shop_web": 3, "shop_api": 5, "shop_db": 1}
    until_all(manager, counts)
    client = host_netns(manager)
    for host in swarm:
        wait_until(lambda at=host: page(client, at) == GOOD, f"the page by {host.hostname}")  # type: ignore[misc] # bound

    with reading(client, swarm) as readers:
        manager.docker("node", "update", "--availability", "drain", drained.hostname)
        wait_until(lambda: not drained.docker("ps", "-q").stdout, "the node to be drained")
        until_all(manager, counts)
        died_s = time.monotonic()
        dead.crash()
        kill_all(dead.network.processes(dead.number))
        dead.network.unplug(dead.number)
        wait_for_node_state(manager, dead, "Down")
        until_all(manager, counts)
        known_s = time.monotonic()
        before = {number: reader.asked for number, reader in readers.items()}
        wait_until(
            lambda: all(readers[each.number].asked > before[each.number] + 4 for each in swarm[:4]),
            "more pages",
        )

    for host in swarm[:4]:
        lost = readers[host.number].lost
        unexcused = [(began, ended) for began, ended in lost if ended < died_s or began > known_s]
        assert unexcused == [], host.number
        assert page(client, host) == GOOD
    wait_until_doctor_passes(swarm[:4])
    assert not try_http_get(client, dead.address, 8080)
    manager.docker("node", "rm", "-f", dead.hostname)
    ingress = str(manager.get("/networks/ingress")["Id"])
    wait_until(
        lambda: dead.address not in (kernel_entries(manager, ingress) or {}).values(),
        "the dead node to be forgotten",
    )
    drained.docker("swarm", "leave", "--force")
    wait_until(lambda: left(drained) == [0, 0, 0], "nothing to be left of the swarm's networks")
    # The guard against forwarding for others stays: forwarding does.
    tables = set(drained.run("nft", "list", "tables").splitlines())
    guards = {f"table {family} skep-{drained.name}-router" for family in ("ip", "ip6")}
    assert {f"table inet skep-{drained.name}"} == tables - guards
