"""Overlay networks on five nodes: connectivity, isolation, faults, and a three-tier stack."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from tests.integration.cluster.cpu_weight import prioritize_containers
from tests.integration.cluster.docker_cli import needs_docker_cli
from tests.integration.cluster.doctor import wait_until_doctor_passes
from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.lan import run
from tests.integration.cluster.overlay_tables import kernel_entries, wait_for_correct_tables
from tests.integration.cluster.persistent_connection import echo_connection
from tests.integration.cluster.services import (
    container_of,
    create_service,
    host_of,
    wait_for_tasks,
    wait_until_empty,
)
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.swarm import leader_of, wait_for_managers, wait_for_node_state
from tests.integration.cluster.task_networks import (
    HOSTNAME_SERVER,
    SLEEP,
    create_network,
    http_get,
    inspect_container,
    resolve,
    run_container,
    try_http_get,
)
from tests.integration.node.overlay_harness import in_namespace
from tests.support.waiting import wait_until

HOSTS = 5
MANAGERS = 3
HEARTBEAT = "3s"
NEEDS_NEW_SWARM = True

HEALTH_CHECK = (
    "--health-cmd", "wget -q -O /dev/null http://127.0.0.1/", "--health-interval", "5m",
    "--health-start-interval", "100ms", "--health-start-period", "30s",
)  # fmt: skip


class OverlayPeer(NamedTuple):
    """A container on a network: its namespace, its addresses, and the name it responds with."""

    netns: Path
    addresses: tuple[str, ...]
    name: str


def test_networks_are_fully_connected_and_isolated(swarm: Cluster) -> None:
    """All peers of a network reach each other over IPv4 and IPv6, and none of another network."""
    manager = swarm[0]
    create_network(manager, "plain_net", "--attachable", "-o", "com.docker.network.driver.mtu=1300")
    create_network(manager, "dual_net", "--ipv6", "--internal")
    for name in ("plain", "dual"):
        create_service(
            manager, name, "--mode", "global", "--network", f"{name}_net", *HOSTNAME_SERVER
        )
    plain = task_peers(swarm, "plain", HOSTS)
    dual = task_peers(swarm, "dual", HOSTS)
    for host in swarm[2:]:
        run_container(host, "alone", "--network", "plain_net", *HOSTNAME_SERVER)
        plain.append(to_peer(inspect_container(host, "alone"), "plain_net"))

    for members in (plain, dual):
        wait_until(
            lambda members=members: find_unreachable(members, members, 5) == [], "all to be reached"
        )
    assert {len(peer.addresses) for peer in (*plain, *dual)} == {1, 2}
    assert find_reachable(plain, dual) + find_reachable(dual, plain) == []
    assert resolve(plain[0].netns, "dual") == resolve(dual[0].netns, "alone") == []
    assert "mtu 1300" in run("nsenter", f"--net={plain[0].netns}", "ip", "link", "show", "eth0")
    wait_until_doctor_passes(swarm)
    for host in swarm[2:]:
        host.docker("rm", "-f", "alone")
    remove_with_networks(swarm, "plain", "dual")


def task_peers(swarm: Cluster, service: str, count: int) -> list[OverlayPeer]:
    """Wait for `count` tasks of a service; return them as peers on the network SERVICE_net."""
    tasks = wait_for_tasks(swarm[0], service, count)
    return [to_peer(container_of(swarm, task), f"{service}_net") for task in tasks]


def to_peer(container: dict[str, Any], network_name: str) -> OverlayPeer:
    """Convert `docker inspect` of a container to a peer on a network."""
    settings = container["NetworkSettings"]
    endpoint = settings["Networks"][network_name]
    ips = endpoint["IPAddress"], endpoint["GlobalIPv6Address"]
    return OverlayPeer(
        Path(settings["SandboxKey"]), tuple(ip for ip in ips if ip), container["Id"][:12]
    )


def find_unreachable(
    sources: list[OverlayPeer], targets: list[OverlayPeer], timeout_s: float
) -> list[str]:
    """Probe every target from every source; return the pairs that fail."""
    pairs = [
        (source, target, address)
        for source in sources
        for target in targets
        for address in target.addresses
    ]
    with ThreadPoolExecutor(16) as pool:
        responses = pool.map(lambda pair: probe(pair[0].netns, pair[2], timeout_s), pairs)
        return [
            f"{source.name} -> {address}"
            for (source, target, address), response in zip(pairs, responses, strict=True)
            if response != target.name
        ]


def find_reachable(sources: list[OverlayPeer], targets: list[OverlayPeer]) -> list[str]:
    """Probe each target from one source; return the pairs that get a response."""
    return [
        f"{source.name} -> {address}"
        for source, target in zip(sources, targets, strict=False)
        for address in target.addresses
        if probe(source.netns, address, 0.2)
    ]


def probe(netns: Path, address: str, timeout_s: float) -> str:
    """Send a GET to an address; return the response's last line, or "" on failure or timeout."""

    def send() -> str:
        with socket.create_connection((address, 80), timeout_s) as connection:
            connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
            return connection.makefile().read().splitlines()[-1]

    try:
        return in_namespace(netns, send)
    except (OSError, IndexError):
        return ""


def remove_with_networks(swarm: Cluster, *names: str) -> None:
    """Remove services and their networks, and wait until every host has cleaned up."""
    manager = swarm[0]
    manager.docker("service", "rm", *names)
    wait_until_empty(swarm)
    manager.docker("network", "rm", *(f"{name}_net" for name in names))
    for host in swarm:
        wait_until(
            lambda host=host: count_resources(host) == [1, 1, 1],  # type: ignore[misc] # bound
            f"no more than the ingress network on {host.hostname}",
        )


def count_resources(host: Host) -> list[int]:
    """Return the numbers of overlay networks, sandboxes and docker_gwbridge links on a host."""
    links = host.run("ip", "-o", "link", "show", "type", "veth").splitlines()
    outside = [line for line in links if "docker_gwbridge" in line]
    namespaces = [*(host.root / "exec" / "overlay").iterdir()]
    return [len(namespaces), len(host.leftovers()["netns"]), len(outside)]


@needs_docker_cli(25)  # --health-start-interval
def test_tables_converge_after_every_fault_and_traffic_continues(swarm: Cluster) -> None:
    """No stale entry remains after a partial partition, a killed leader or an isolated node."""
    manager, far, isolated = swarm[0], swarm[3], swarm[4]
    net = str(create_network(manager, "api_net")["Id"])
    on_net = ("--network", "api_net")
    create_service(manager, "box", "--mode", "global", *on_net, *SLEEP)
    create_service(
        manager, "api", "--replicas", "4", *on_net, "-p", "8080:80", *HEALTH_CHECK, *HOSTNAME_SERVER
    )
    wait_for_tasks(manager, "api", 4)
    boxes = {
        host_of(swarm, task).number: to_peer(container_of(swarm, task), "api_net")
        for task in wait_for_tasks(manager, "box", HOSTS)
    }
    wait_for_correct_tables(swarm, net)
    lan = manager.network

    with echo_connection(boxes[3].netns, boxes[4].netns, boxes[4].addresses[0]) as connection:
        connection.wait_for_echo()
        lan.cut(3, to=[4])
        lan.cut(4, to=[3])
        manager.docker("service", "scale", "-d", "api=2")
        wait_for_tasks(manager, "api", 2)
        lan.heal()
        connection.wait_for_echo()
    wait_for_correct_tables(swarm, net)

    leader = leader_of(swarm[:MANAGERS])
    other = next(host for host in swarm[:MANAGERS] if host is not leader)
    (vip,) = resolve(boxes[3].netns, "api")
    mesh = host_netns(isolated), far.address, 8080
    prioritize_containers(swarm)
    with steady_load(boxes[3].netns, vip, 80, 30) as inside, steady_load(*mesh, 30) as outside:
        leader.kill_manager()
        wait_until(lambda: try_scale(other, "api=5"), "the next leader", 30)
        wait_for_tasks(other, "api", 5)
    assert inside.lost == outside.lost == []
    wait_for_managers(other, MANAGERS)
    wait_for_correct_tables(swarm, net)

    lan.partition(4)
    wait_for_node_state(other, isolated, "Down")
    wait_for_tasks(other, "api", 5)
    other.docker("service", "scale", "-d", "api=3")
    wait_for_tasks(other, "api", 3)
    lan.heal()
    wait_for_node_state(other, isolated, "Ready")
    wait_for_tasks(other, "box", HOSTS)
    wait_for_correct_tables(swarm, net)
    wait_until_doctor_passes(swarm)
    manager.docker("service", "rm", "box")
    remove_with_networks(swarm, "api")


def try_scale(manager: Host, scale_arg: str) -> bool:
    """Scale a service; return whether the command succeeded."""
    return manager.docker("service", "scale", "-d", scale_arg, check=False).returncode == 0


def wait_for_services(manager: Host, counts: dict[str, int]) -> None:
    """Wait until each service has its number of running tasks."""
    for name, count in counts.items():
        wait_for_tasks(manager, name, count)


# The page of web calls api, which calls db. Busybox's static wget cannot resolve names.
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
EXPECTED_PAGE = "web api rows"


class PagePoller(threading.Thread):
    """Requests the page from one node repeatedly; `lost` has the start and end of each failure."""

    def __init__(self, client: Path, host: Host) -> None:
        super().__init__(daemon=True)
        self._client = client
        self._host = host
        self._stop_event = threading.Event()
        self.lost: list[tuple[float, float]] = []
        self.sent = 0

    def run(self) -> None:
        """Request the page until stopped."""
        while not self._stop_event.wait(0.25):
            started_s = time.monotonic()
            self.sent += 1
            if fetch_page(self._client, self._host) != EXPECTED_PAGE:
                self.lost.append((started_s, time.monotonic()))

    def stop(self) -> None:
        """Stop polling."""
        self._stop_event.set()
        self.join(30)


def fetch_page(client: Path, host: Host) -> str:
    """Fetch the stack's page through a host's published port; return "" on failure."""
    try:
        return http_get(client, host.address, 8080, "/cgi-bin/page")
    except (OSError, IndexError):
        return ""


@contextmanager
def poll_pages(client: Path, hosts: Cluster) -> Iterator[dict[int, PagePoller]]:
    """Poll the page through each of these hosts while the block runs."""
    with ExitStack() as stack:
        pollers = {host.number: PagePoller(client, host) for host in hosts}
        for poller in pollers.values():
            poller.start()
            stack.callback(poller.stop)
        yield pollers


def test_stack_is_served_by_every_node_during_drain_and_node_failure(
    swarm: Cluster, tmp_path: Path
) -> None:
    """Requests may fail only between a node's crash and its detection."""
    manager, drained, dead = swarm[0], swarm[3], swarm[4]
    (tmp_path / "stack.yml").write_text(STACK)
    (tmp_path / "web").write_text(PAGE.format(name="api", own="web", path="cgi-bin/page"))
    (tmp_path / "api").write_text(PAGE.format(name="db", own="api", path=""))
    manager.docker("stack", "deploy", "-c", str(tmp_path / "stack.yml"), "shop")
    counts = {"shop_web": 3, "shop_api": 5, "shop_db": 1}
    wait_for_services(manager, counts)
    client = host_netns(manager)
    for host in swarm:
        wait_until(
            lambda host=host: fetch_page(client, host) == EXPECTED_PAGE,
            f"the page by {host.hostname}",
        )

    with poll_pages(client, swarm) as pollers:
        manager.docker("node", "update", "--availability", "drain", drained.hostname)
        wait_until(lambda: not drained.docker("ps", "-q").stdout, "the node to be drained")
        wait_for_services(manager, counts)
        died_s = time.monotonic()
        dead.kill_processes()
        dead.network.unplug(dead.number)
        wait_for_node_state(manager, dead, "Down")
        wait_for_services(manager, counts)
        detected_s = time.monotonic()
        before = {number: poller.sent for number, poller in pollers.items()}
        wait_until(
            lambda: all(pollers[host.number].sent > before[host.number] + 4 for host in swarm[:4]),
            "more pages",
        )

    for host in swarm[:4]:
        lost = pollers[host.number].lost
        unexpected = [
            (start_s, end_s) for start_s, end_s in lost if end_s < died_s or start_s > detected_s
        ]
        assert unexpected == [], host.number
        assert fetch_page(client, host) == EXPECTED_PAGE
    wait_until_doctor_passes(swarm[:4])
    assert not try_http_get(client, dead.address, 8080)
    manager.docker("node", "rm", "-f", dead.hostname)
    ingress = str(manager.get("/networks/ingress")["Id"])
    wait_until(
        lambda: dead.address not in (kernel_entries(manager, ingress) or {}).values(),
        "the dead node to be forgotten",
    )
    drained.docker("swarm", "leave", "--force")
    wait_until(
        lambda: count_resources(drained) == [0, 0, 0], "nothing to be left of the swarm's networks"
    )
    # IP forwarding stays enabled, so the tables that restrict it stay too.
    tables = set(drained.run("nft", "list", "tables").splitlines())
    guards = {f"table {family} skep-{drained.name}-router" for family in ("ip", "ip6")}
    assert tables - guards == {f"table inet skep-{drained.name}"}
