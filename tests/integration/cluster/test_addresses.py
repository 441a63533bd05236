"""Addresses follow the machine: subnets, the MTU, changed addresses, and NAT."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.integration.cluster.doctor import wait_until_doctor_passes
from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.lan import run
from tests.integration.cluster.pages_and_problems import (
    LARGE_SERVER,
    TIMEOUT_S,
    list_problems,
    wait_for_page,
    wait_for_problems,
)
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks
from tests.integration.cluster.swarm import init_swarm, join, join_token, wait_for_managers
from tests.integration.cluster.task_networks import (
    SLEEP,
    create_network,
    run_container,
)
from tests.support.waiting import wait_until

StartHosts = Callable[[int], Cluster]


def serve_on(manager: Host, host: Host, *flags: str) -> None:
    """Run `LARGE_SERVER` on a host, with the published port 8080."""
    placement = "--constraint", f"node.hostname=={host.hostname}"
    create_service(manager, "web", *placement, "-p", "8080:80", *flags, *LARGE_SERVER)
    wait_for_tasks(manager, "web", 1)


def get_subnet(host: Host, network: str) -> str:
    """Return the first subnet of a network."""
    template = "{{(index .IPAM.Config 0).Subnet}}"
    return host.docker("network", "inspect", "-f", template, network).stdout.strip()


def move(host: Host, old: str, new: str) -> None:
    """Give a host another address, as a new DHCP lease does."""
    host.run("ip", "addr", "del", f"{old}/24", "dev", "eth0")
    host.run("ip", "addr", "add", f"{new}/24", "dev", "eth0")


def wait_for_address(manager: Host, host: Host, address: str) -> None:
    """Wait until a host is ready at an address."""
    template = "{{.Status.State}} {{.Status.Addr}}"

    def is_ready() -> bool:
        result = manager.docker("node", "inspect", "-f", template, host.hostname, check=False)
        return result.stdout.strip() == f"ready {address}"

    wait_until(is_ready, f"{host.hostname} at {address}", TIMEOUT_S)


def edit_node_file(host: Host, old: str, new: str) -> None:
    """Replace an address by the steps of the manual."""
    host.stop()
    run("sed", "-i", rf's/"{old}\([":]\)/"{new}\1/', str(host.root / "data/swarm/node.json"))
    host.start()


def ping(netns: Path, address: str, size_bytes: int) -> bool:
    """Return whether one ping of this size is answered."""
    command = "busybox", "ping", "-c1", "-W2", "-s", str(size_bytes), address
    return "1 packets received" in run("nsenter", f"--net={netns}", *command, check=False)


def test_subnets_avoid_the_networks_of_all_nodes(start_hosts: StartHosts) -> None:
    manager, worker = start_hosts(2)
    manager.run("ip", "addr", "add", "10.0.0.1/24", "dev", "eth0")
    worker.run("ip", "addr", "add", "10.0.1.7/24", "dev", "eth0")
    worker.run("ip", "route", "add", "10.0.2.0/23", "via", manager.address, "table", "52")

    init_swarm(manager, "--advertise-addr", manager.address)
    assert get_subnet(manager, "ingress") == "10.0.1.0/24"
    join(worker, manager, "worker")
    create_network(manager, "shop")

    assert get_subnet(manager, "shop") == "10.0.4.0/24"
    message = wait_for_problems(manager, "subnet-overlaps")["subnet-overlaps"]
    assert "10.0.1.0/24 of the node host1" in message

    manager.docker("network", "rm", "ingress", stdin=b"y\n")
    create_network(manager, "ingress", "--ingress")
    wait_for_problems(manager)


def test_gateway_bridge_that_hides_a_node_is_reported(start_hosts: StartHosts) -> None:
    manager, first, second = start_hosts(3)
    load_busybox([first])
    init_swarm(manager)
    join(first, manager, "worker")
    serve_on(manager, first)
    manager.docker("service", "rm", "web")
    hidden = get_subnet(first, "docker_gwbridge").rpartition(".")[0] + ".200"
    second.run("ip", "addr", "add", f"{hidden}/32", "dev", "eth0")

    join(second, manager, "worker", "--advertise-addr", hidden)

    def list_hiding_nodes() -> set[str]:
        problems = manager.get("/cluster/overview")["Problems"]
        return {p["Name"] for p in problems if p["Reason"] == "bridge-hides-nodes"}

    wait_until(lambda: "bridge-hides-nodes" in list_problems(manager), "the finding", TIMEOUT_S)
    old_subnet = get_subnet(first, "docker_gwbridge")
    manager.docker("node", "update", "--availability=drain", first.hostname)
    manager.docker("network", "rm", "ingress", stdin=b"y\n")
    wait_until(
        lambda: first.docker("network", "rm", "docker_gwbridge", check=False).returncode == 0,
        "the bridge to be unused",
        TIMEOUT_S,
    )
    create_network(manager, "ingress", "--ingress")
    manager.docker("node", "update", "--availability=active", first.hostname)
    serve_on(manager, first)

    assert get_subnet(first, "docker_gwbridge") != old_subnet
    assert first.hostname not in list_hiding_nodes()


@pytest.mark.parametrize("narrow_link", ["interface", "switch"])
def test_overlay_fits_into_a_narrow_link(start_hosts: StartHosts, narrow_link: str) -> None:
    """The link narrows under running containers. The switch drops packets without any ICMP."""
    manager, worker = hosts = start_hosts(2)
    load_busybox(hosts)
    init_swarm(manager)
    join(worker, manager, "worker")
    create_network(manager, "shop", "--attachable", "--ipv6")
    create_network(manager, "fixed", "--attachable", "-o", "com.docker.network.driver.mtu=1450")
    serve_on(manager, worker, "--network", "shop")
    client = run_container(manager, "client", "--network", "shop", *SLEEP)
    server = run_container(worker, "server", "--network", "shop", *LARGE_SERVER)
    settings = worker.inspect("server")["NetworkSettings"]["Networks"]["shop"]
    addresses = settings["IPAddress"], settings["GlobalIPv6Address"]

    if narrow_link == "interface":
        worker.run("ip", "link", "set", "eth0", "mtu", "1400")
    else:
        _, in_switch = worker.network.add_server_address()
        run(*in_switch, "ip", "link", "set", "port1", "mtu", "1400")

    def is_limited(netns: Path) -> bool:
        return bool(re.search(r"mtu 135\d", run("nsenter", f"--net={netns}", "ip", "route")))

    wait_until(lambda: is_limited(client) and is_limited(server), "a lower MTU", TIMEOUT_S)
    late = run_container(manager, "late", "--network", "shop", *SLEEP)
    wait_for_page(late, addresses[0], 80)
    for address in addresses:
        wait_for_page(client, address, 80)
        assert [ping(client, address, size) for size in (1400, 20_000)] == [True, True]
    assert ping(late, addresses[0], 1400)
    wait_for_page(host_netns(manager), manager.address, 8080)
    wait_for_page(host_netns(manager), manager.address6, 8080)
    wait_for_problems(manager)

    create_service(manager, "old", "--network", "fixed", "--mode", "global", *SLEEP)
    reason = "mtu-too-large" if narrow_link == "interface" else "path-mtu"
    wait_until(lambda: reason in list_problems(manager), reason, TIMEOUT_S)
    manager.docker("service", "rm", "old")
    wait_for_problems(manager)


def test_worker_follows_its_address(start_hosts: StartHosts) -> None:
    manager, worker = hosts = start_hosts(2)
    load_busybox([worker])
    init_swarm(manager)
    join(worker, manager, "worker")
    serve_on(manager, worker)
    container = worker.docker("ps", "-q").stdout

    move(worker, worker.address, "10.231.0.101")

    wait_for_address(manager, worker, "10.231.0.101")
    wait_for_page(host_netns(manager), manager.address, 8080)
    assert worker.docker("ps", "-q").stdout == container
    wait_until_doctor_passes(hosts)

    worker.kill_processes()
    move(worker, "10.231.0.101", "10.231.0.102")
    worker.start()

    wait_for_address(manager, worker, "10.231.0.102")
    wait_for_page(host_netns(manager), manager.address, 8080)
    wait_for_problems(manager)


def test_only_manager_follows_its_address(start_hosts: StartHosts) -> None:
    manager, worker = hosts = start_hosts(2)
    load_busybox(hosts)
    init_swarm(manager, "--listen-addr", "eth0")
    join(worker, manager, "worker")
    serve_on(manager, manager)
    container = manager.docker("ps", "-q").stdout

    move(manager, manager.address, "10.231.0.101")

    wait_for_address(manager, manager, "10.231.0.101")
    wait_until(
        lambda: "10.231.0.101:2377" in manager.docker("swarm", "join-token", "worker").stdout,
        "the new address in the join command",
    )
    edit_node_file(worker, manager.address, "10.231.0.101")
    wait_for_address(manager, worker, worker.address)
    wait_for_page(host_netns(worker), worker.address, 8080)
    assert manager.docker("ps", "-q").stdout == container
    wait_for_problems(manager)


def test_leader_of_three_managers_follows_its_address(start_hosts: StartHosts) -> None:
    first, second, third = start_hosts(3)
    init_swarm(first, "--advertise-addr", "eth0")
    join(second, first, "manager")
    join(third, first, "manager")
    wait_for_managers(first, 3)

    move(first, first.address, "10.231.0.101")

    wait_for_address(second, first, "10.231.0.101")
    wait_for_managers(second, 3)
    wait_until(
        lambda: "10.231.0.101:2377" in json.dumps(third.info()["RemoteManagers"]),
        "the other nodes to know the address",
    )
    wait_for_problems(second)


def test_given_address_is_kept_and_reported(start_hosts: StartHosts) -> None:
    (manager,) = start_hosts(1)
    init_swarm(manager, "--advertise-addr", manager.address)

    move(manager, manager.address, "10.231.0.101")

    assert manager.address in wait_for_problems(manager, "address-lost")["address-lost"]
    assert "no longer has the node's address" in manager.skep("doctor", check=False)
    assert manager.info()["NodeAddr"] == manager.address
    assert "node.disconnected" not in manager.log.read_text()

    edit_node_file(manager, manager.address, "10.231.0.101")
    wait_for_address(manager, manager, "10.231.0.101")
    wait_for_problems(manager)


@pytest.mark.parametrize("role", ["worker", "manager"])
def test_join_from_behind_nat_names_the_flag(start_hosts: StartHosts, role: str) -> None:
    manager, router, hidden = start_hosts(3)
    load_busybox([hidden])
    inside = hidden.network.namespace(hidden.number)
    hidden.run("ip", "link", "del", "eth0")
    router.stop()
    router.run("ip", "link", "add", "inner", "type", "veth", "peer", "eth0", "netns", inside)
    for host, link, address in ((router, "inner", "10.77.0.1"), (hidden, "eth0", "10.77.0.2")):
        host.run("ip", "addr", "add", f"{address}/24", "dev", link)
        host.run("ip", "link", "set", link, "up")
    hidden.run("ip", "route", "add", "default", "via", "10.77.0.1")
    router.run("sysctl", "net.ipv4.ip_forward=1")
    router.run("nft", """flush ruleset; table ip nat {
        chain pre { type nat hook prerouting priority dstnat; iifname eth0 dnat to 10.77.0.2; }
        chain post { type nat hook postrouting priority srcnat; oifname eth0 masquerade; }
    }""")  # fmt: skip
    init_swarm(manager)

    token = join_token(manager, role)
    refused = hidden.docker("swarm", "join", "--token", token, manager.address, check=False)

    assert f"Join with --advertise-addr {router.address} " in refused.stderr
    assert hidden.info()["LocalNodeState"] == "inactive"
    assert list((hidden.root / "data/swarm").glob("*")) == []
    assert len(manager.get("/nodes")) == 1

    if role == "worker":  # release 0.3.0 admitted such a node
        manager.skep("compatibility", "set", "0.3.0")
        join(hidden, manager, role)
        hidden.docker("swarm", "leave")
        manager.docker("node", "rm", "--force", hidden.hostname)

    join(hidden, manager, role, "--advertise-addr", router.address)
    serve_on(manager, hidden)
    wait_for_page(host_netns(manager), manager.address, 8080)
    wait_for_problems(manager)
