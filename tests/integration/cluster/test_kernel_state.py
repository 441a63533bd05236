"""Other programs damage the host's kernel state, and the daemon restores all of it.

The tests take the tables and links from the kernel, so they also cover those of later features.
"""

from __future__ import annotations

import http.client
import json
import re
import socket
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from tests.integration.cluster.gateway import (
    Connection,
    container_netns,
    host_netns,
    load_web,
    needs_haproxy,
)
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import wait_for_tasks
from tests.integration.node.overlay_harness import in_namespace
from tests.support.waiting import wait_until

pytestmark = [needs_haproxy, pytest.mark.timeout(300)]

HOSTS = 2
HEARTBEAT = "60s"  # restarted daemons are back before they are missed
NEEDS_NEW_SWARM = True
_MESH_PORT, _CONTAINER_PORT, _UDP_PORT = 8080, 8090, 8091


@pytest.fixture(scope="module")
def host(swarm: Cluster) -> Host:
    """Return a worker with a task behind the mesh and the gateway, and a container."""
    manager, worker = swarm
    load_web(swarm, {"1": {}})
    manager.docker("network", "create", "-d", "overlay", "front")
    manager.docker(
        "service", "create", "-d", "--name", "web", "--constraint", "node.role==worker",
        "--network", "front", "-p", f"{_MESH_PORT}:80", "--stop-grace-period", "0s",
        "--label", "skep.http.port=80", "--label", "skep.http.host=shop.test", "web:1",
    )  # fmt: skip
    icc = "com.docker.network.bridge.enable_icc=false"
    worker.docker("network", "create", "--ipv6", "--subnet", "fd78::/64", "-o", icc, "apart")
    worker.docker(
        "run", "-d", "--name", "single", "--network", "apart", "--stop-timeout", "0",
        "-p", f"{_CONTAINER_PORT}:80", "-p", f"{_UDP_PORT}:53/udp", "web:1",
    )  # fmt: skip
    wait_for_tasks(manager, "web", 1)
    wait_until_serving(manager, worker)
    return worker


def wait_until_serving(client: Host, host: Host) -> None:
    """Wait until the mesh, the gateway and the container's port answer a client."""

    def is_serving(port: int) -> bool:
        try:
            with closing(Connection(host_netns(client), host.address, port, 1)) as connection:
                return connection.get("/", {"Host": "shop.test"}).version == "1"
        except (OSError, http.client.HTTPException):
            return False

    for port in (_MESH_PORT, 80, _CONTAINER_PORT):
        wait_until(lambda port=port: is_serving(port), f"port {port}", 60)


def list_tables(host: Host) -> list[str]:
    """Return the family and name of each of Skep's tables."""
    return re.findall(r"(?m)^table (\w+ skep\S*)$", host.run("nft", "list", "tables"))


def get_prefix(host: Host) -> str:
    """Return the name of the firewall table, with which the other tables' names begin."""
    return min((table.split()[1] for table in list_tables(host)), key=len)


def read_tables(host: Host) -> dict[str, list[str]]:
    """Return the words of each of Skep's tables; sorted, since sets have no fixed order."""
    tables = re.findall(r"(?ms)^table (\w+ skep\S*) (.*?)^}", host.run("nft", "-s", "list ruleset"))
    return {name: sorted(content.replace(",", " ").split()) for name, content in tables}


def read_links(host: Host) -> dict[str, object]:
    """Return the settings, addresses and routes of each interface that Skep has created."""
    routes = [
        route for family in ("-4", "-6") for route in json.loads(host.run("ip", "-j", family, "r"))
    ]
    return {
        link["ifname"]: (
            "UP" in link["flags"],
            link.get("master"),
            link["group"],
            {entry["local"] for entry in link["addr_info"] if entry["scope"] == "global"},
            {route["dst"] for route in routes if route["dev"] == link["ifname"]} - {"fe80::/64"},
        )
        for link in json.loads(host.run("ip", "-j", "address"))
        if link.get("link_type") == "ether" and link["ifname"] != "eth0"
    }


@contextmanager
def expect_repair(host: Host, what: str) -> Iterator[None]:
    """Wait after the block until the kernel's state is the same as before it."""
    tables, links = read_tables(host), read_links(host)
    yield
    wait_until(lambda: read_tables(host) == tables, f"the tables after {what}")
    wait_until(lambda: read_links(host) == links, f"the links after {what}")


def count_repairs(host: Host) -> int:
    """Return how many repairs the daemon has logged."""
    return len(re.findall(r"(?:firewall|network)\.restored", host.log.read_text()))


def test_daemons_own_changes_are_no_repairs(host: Host) -> None:
    host.docker("network", "create", "brief")
    host.docker("run", "--rm", "--network", "brief", "-p", "8099:80", "busybox", "true")
    host.docker("network", "connect", "brief", "single")
    host.docker("network", "disconnect", "brief", "single")
    host.docker("network", "rm", "brief")

    assert count_repairs(host) == 0


def test_flushed_ruleset_returns_with_all_ports(swarm: Cluster, host: Host) -> None:
    prefix = get_prefix(host)
    suffixes = {table.split()[1].removeprefix(prefix) for table in list_tables(host)}
    assert suffixes >= {"", "-icc", "-ingress", "-gateway", "-tunnels"}

    with expect_repair(host, "a flush"):
        host.run("nft", "flush", "ruleset")

    wait_until_serving(swarm[0], host)
    wait_until(lambda: f"table inet {prefix}-gateway" in host.log.read_text(), "the log's entry")


@pytest.mark.parametrize("command", ["delete table {}", "flush table {}", "add chain {} foreign"])
def test_each_table_returns_with_the_same_content(host: Host, command: str) -> None:
    for table in list_tables(host):
        with expect_repair(host, command.format(table)):
            host.run("nft", command.format(table))


def test_deleted_elements_return(host: Host) -> None:
    table = f"inet {get_prefix(host)}"
    with expect_repair(host, "the deletion of elements"):
        host.run("nft", f"delete element {table} publish4_any {{ tcp . {_CONTAINER_PORT} }}")
        host.run("nft", f"flush map {table}-ingress ports4")


@pytest.mark.parametrize(
    "command",
    ["link set {} down", "link set {} nomaster", "address flush dev {}", "route flush dev {}",
     "-6 route flush dev {}", "link del {}"],
)  # fmt: skip
def test_each_link_returns(swarm: Cluster, host: Host, command: str) -> None:
    for link in read_links(host):
        with expect_repair(host, f"ip {command.format(link)}"):
            host.run("ip", *command.format(link).split())

    wait_until_serving(swarm[0], host)


def test_saved_ruleset_brings_back_no_closed_port(host: Host, tmp_path: Path) -> None:
    """Administrators save the whole ruleset, and the nftables service loads it later."""
    host.docker("run", "-d", "--name", "old", "-p", "8098:80", "web:1")
    saved = tmp_path / "nftables.conf"
    saved.write_text("flush ruleset\n" + host.run("nft", "list", "ruleset"))
    host.docker("rm", "-f", "old")
    wait_until(lambda: "8098" not in host.run("nft", "list", "ruleset"), "the port to close")

    with expect_repair(host, "loading the saved ruleset"):
        host.run("nft", "-f", str(saved))


def test_lost_notifications_hide_no_change_and_invent_none(host: Host, tmp_path: Path) -> None:
    elements = ", ".join(map(str, range(200_000)))
    flood = tmp_path / "flood.nft"
    flood.write_text(f"table inet big {{ set s {{ type mark; elements = {{ {elements} }}; }}; }}")
    table = f"table bridge {get_prefix(host)}-icc"
    logged = len(host.log.read_text())

    with expect_repair(host, "a flood of notifications"):
        host.freeze()
        try:
            host.run("nft", "-f", str(flood))
            host.run("nft", f"delete table inet big; delete {table}")
        finally:
            host.thaw()

    wait_until(lambda: table in host.log.read_text()[logged:], "the log's entry")
    assert re.findall(r"table \w+ skep[\w-]*", host.log.read_text()[logged:]) == [table]
    with expect_repair(host, "a change after the flood"):
        host.run("nft", f"delete {table}")


def test_forwarding_returns(swarm: Cluster, host: Host) -> None:
    for name in ("net.ipv4.ip_forward", "net.ipv6.conf.all.forwarding"):
        host.run("sysctl", "-w", f"{name}=0")
        wait_until(lambda name=name: host.run("sysctl", "-n", name).strip() == "1", name)

    wait_until_serving(swarm[0], host)


def test_udp_client_that_began_during_the_gap_reaches_the_container(
    swarm: Cluster, host: Host
) -> None:
    """The host's own firewall tracks the flow, which would stay untranslated."""

    def bind(port: int) -> socket.socket:
        udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        udp.bind(("", port))
        udp.settimeout(0.05)
        return udp

    def arrives() -> bool:
        client.sendto(b"x", (host.address, _UDP_PORT))
        try:
            return server.recv(1) == b"x"
        except TimeoutError:
            return False

    stateful = (
        "chain input { type filter hook input priority 0; ct state established accept; }; "
        "chain before { type nat hook prerouting priority 0; };"
    )
    with (
        in_namespace(container_netns(host, "single"), lambda: bind(53)) as server,
        in_namespace(host_netns(swarm[0]), lambda: bind(0)) as client,
    ):
        host.freeze()
        try:
            host.run("nft", f"flush ruleset; table inet own {{ {stateful} }}")
            assert not arrives()
        finally:
            host.thaw()

        wait_until(arrives, "a datagram")
    host.run("nft", "delete table inet own")


def test_table_that_cannot_be_restored_is_named_until_it_is_back(
    swarm: Cluster, host: Host
) -> None:
    """A table with the flag `owner` is closed to other processes while its own process lives."""
    command = ["nsenter", f"--net={host_netns(host)}", "nft", "-i"]
    table = f"table inet {get_prefix(host)}-tunnels"

    def is_named() -> bool:
        return f"cannot restore {table}" in swarm[0].skep("status", check=False)

    with (
        expect_repair(host, "the other program's exit"),
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as nft,
    ):
        assert nft.stdin is not None
        nft.stdin.write(f"delete {table}; add {table} {{ flags owner; }}\n".encode())
        nft.stdin.flush()
        wait_until(is_named, "the problem")

    wait_until(lambda: not is_named(), "the problem to go")


def test_tables_of_the_earlier_daemon_return_without_managers(swarm: Cluster, host: Host) -> None:
    swarm[0].freeze()
    try:
        host.crash()
        host.start()
        with expect_repair(host, "a flush"):
            host.run("nft", "flush", "ruleset")

        wait_until_serving(swarm[0], host)
    finally:
        swarm[0].thaw()
