"""Services on overlay networks: DNS, virtual IPs, the routing mesh and cross-node traffic."""

from __future__ import annotations

import json
import socket
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from skep.api.addresses import first_address
from tests.integration.cluster.cpu_weight import prioritize_containers
from tests.integration.cluster.docker_cli import needs_docker_cli
from tests.integration.cluster.doctor import wait_until_doctor_passes
from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.lan import run
from tests.integration.cluster.services import (
    container_of,
    create_service,
    host_of,
    load_busybox,
    tasks,
    wait_for_tasks,
    wait_until_empty,
)
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.swarm import join_token
from tests.integration.cluster.task_networks import (
    HOSTNAME_SERVER,
    SLEEP,
    create_network,
    get_health,
    http_get,
    inspect_container,
    resolve,
    run_container,
    short_ids,
    task_netns,
    try_http_get,
)
from tests.integration.node.overlay_harness import in_namespace
from tests.integration.node.packet_capture import needs_no_esp
from tests.support.waiting import wait_until


@pytest.fixture(autouse=True)
def _clean_up(swarm: Cluster) -> Iterator[None]:
    """Remove the test's services, wait for their containers to exit, and remove its networks."""
    yield
    manager = swarm[0]
    if services := manager.docker("service", "ls", "-q").stdout.split():
        manager.docker("service", "rm", *services)
    wait_until_empty(swarm)
    network_ids = manager.docker(
        "network", "ls", "-q", "-f", "scope=swarm", "-f", "name=net"
    ).stdout
    if network_ids:
        manager.docker("network", "rm", *network_ids.split())


def wait_until_resolved(netns: Path, name: str) -> None:
    """Wait until a name has exactly one address."""
    wait_until(lambda: len(resolve(netns, name)) == 1, f"{name} to resolve")


def test_tasks_on_three_nodes_resolve_and_reach_each_other(swarm: Cluster) -> None:
    manager = swarm[0]
    create_network(manager, "shop_net")
    create_service(manager, "api", "--replicas", "3", "--network", "shop_net", *HOSTNAME_SERVER)
    flags = ("--hostname", "on-{{.Node.Hostname}}", "-p", "8081:80")
    create_service(manager, "client", "--mode", "global", "--network", "shop_net", *flags, *SLEEP)
    hostnames = short_ids(wait_for_tasks(manager, "api", 3))
    names = [*hostnames, *(f"on-host{host.number}" for host in swarm)]

    for task in wait_for_tasks(manager, "client", 3):
        container = container_of(swarm, task)
        hosts = [line.split() for line in Path(container["HostsPath"]).read_text().splitlines()]
        own_lines = [line[0] for line in hosts if container["Config"]["Hostname"] in line]
        assert own_lines == [container["NetworkSettings"]["Networks"]["shop_net"]["IPAddress"]]
        for name in names:
            wait_until_resolved(task_netns(swarm, task), name)
        netns = task_netns(swarm, task)
        wait_until(lambda netns=netns: len(resolve(netns, "tasks.api")) == 3, "all to resolve")  # type: ignore[misc] # bound
        (vip,) = resolve(netns, "api")
        task_ips = resolve(netns, "tasks.api")
        assert vip not in task_ips
        assert hostnames == {http_get(netns, vip) for _ in range(24)}
        assert hostnames == {http_get(netns, ip) for ip in task_ips}


def test_published_port_is_served_on_every_node(swarm: Cluster) -> None:
    manager = swarm[0]
    create_service(manager, "web", "--replicas", "2", "-p", "8080:80", *HOSTNAME_SERVER)
    served = short_ids(wait_for_tasks(manager, "web", 2))
    client = host_netns(swarm[2])

    for address in [ip for host in swarm for ip in (host.address, host.address6)]:
        wait_until(
            lambda address=address: (
                served == {try_http_get(client, address, 8080) for _ in range(12)}
            ),
            f"all tasks behind {address}",
        )
    for address in ("127.0.0.1", "::1"):
        assert try_http_get(host_netns(manager), address, 8080) in served

    manager.docker("service", "rm", "web")
    wait_until(lambda: not try_http_get(client, manager.address, 8080), "the port to be closed")


def test_status_warns_while_a_program_has_a_published_port(swarm: Cluster) -> None:
    manager, other = swarm[0], swarm[2]

    def list_warnings() -> list[str]:
        lines = manager.skep("status", check=False).splitlines()
        return [line for line in lines if "publishes the port 8089/tcp" in line]

    with in_namespace(host_netns(other), lambda: socket.create_server(("", 8089))):
        create_service(manager, "web", "-p", "8089:80", *HOSTNAME_SERVER)
        wait_until(list_warnings, "the warning")
        (warning,) = list_warnings()
        assert other.hostname in warning
        assert "port-conflict" in manager.skep("status", "--format", "json", check=False)

    wait_until(lambda: not list_warnings(), "the warning to end")
    with pytest.raises(OSError, match="in use"):
        in_namespace(host_netns(other), lambda: socket.create_server(("", 8089)).close())


def test_ingress_network_is_recreated_with_another_subnet(swarm: Cluster) -> None:
    """Removal is refused while a service publishes ports; the new network works like the old."""
    manager = swarm[0]
    create_service(manager, "web", "-p", "8083:80", *HOSTNAME_SERVER)
    wait_for_tasks(manager, "web", 1)
    remove = ("network", "rm", "ingress")

    refused = manager.docker(*remove, stdin=b"y\n", check=False)
    assert "ingress network cannot be removed because service" in refused.stderr
    manager.docker("service", "rm", "web")
    manager.docker(*remove, stdin=b"y\n")
    for host in swarm:
        wait_until(
            lambda host=host: "ingress" not in host.run("nft", "list", "tables"),  # type: ignore[misc] # bound
            f"{host.hostname} to leave the mesh",
        )
    # A service that is created in the meantime waits for the network.
    create_service(manager, "web", "--replicas", "2", "-p", "8083:80", *HOSTNAME_SERVER)
    wait_until(
        lambda: (
            [task["Status"].get("Err", "")[-26:] for task in tasks(manager, "web")]
            == ["ingress network is missing"] * 2
        ),
        "the tasks to wait",
    )
    subnet = ("--subnet", "10.244.0.0/16", "--gateway", "10.244.0.2")
    create_network(manager, "mesh", "--ingress", *subnet)
    second = manager.docker("network", "create", "-d", "overlay", "--ingress", "more", check=False)

    assert "is already present" in second.stderr
    web_tasks = wait_for_tasks(manager, "web", 2)
    task_ips = [task["NetworksAttachments"][0]["Addresses"][0] for task in web_tasks]
    assert all(ip.startswith("10.244.0.") and ip.endswith("/16") for ip in task_ips)
    for host in swarm:
        for address in (host.address, host.address6):
            wait_until(
                lambda address=address: (
                    short_ids(web_tasks)  # type: ignore[misc] # bound
                    == {try_http_get(host_netns(manager), address, 8083) for _ in range(12)}
                ),
                f"all tasks behind {address}",
            )
        wait_until_doctor_passes([host])


# Responds with the client's address.
CLIENT_IP_SERVER = (
    "busybox", "sh", "-c",
    "mkdir -p /w/cgi-bin && printf '#!/bin/sh\\necho; echo $REMOTE_ADDR\\n' > /w/cgi-bin/who && "
    "chmod +x /w/cgi-bin/who && exec httpd -f -p 80 -h /w",
)  # fmt: skip


def test_local_ingress_policy_routes_only_to_local_tasks(swarm: Cluster) -> None:
    """External load balancers can probe the health port, and tasks see the client's address."""
    manager, worker, other = swarm
    client = host_netns(other)
    labels = ("--label", "skep.ingress.policy=local", "--label", "skep.ingress.health-port=9090")
    placement = ("--constraint", "node.hostname==host1", "-p", "8082:80")
    create_service(manager, "web", *labels, *placement, *CLIENT_IP_SERVER)
    wait_for_tasks(manager, "web", 1)
    wait_until(lambda: get_health(client, worker) == (200, 1), "the node with a task to be healthy")
    wait_until(
        lambda: get_health(client, manager) == (503, 0), "the node without a task to be unhealthy"
    )
    # A task without a health check is running before it listens.
    for address in (worker.address, worker.address6):
        wait_until(lambda address=address: bool(try_http_get(client, address, 8082)), "an answer")  # type: ignore[misc] # bound

    for server_ip, client_ip in (
        (worker.address, other.address),
        (worker.address6, other.address6),
    ):
        remote_addr = http_get(client, server_ip, 8082, "/cgi-bin/who")
        assert remote_addr.strip("[]").removeprefix("::ffff:") == client_ip
    assert try_http_get(client, manager.address, 8082) == ""
    conflict = manager.docker(
        "service", "create", "-p", "9090:80", "--name", "late", *SLEEP, check=False
    )
    assert "port '9090' is already in use by service 'web'" in conflict.stderr
    manager.docker("service", "scale", "-d", "web=0")
    wait_until(lambda: get_health(client, worker) == (503, 0), "the node to have no task")
    manager.docker("service", "update", "-d", "--label-rm", "skep.ingress.health-port", "web")
    wait_until(lambda: get_health(client, worker) == (0, 0), "the port to be closed")


def test_standalone_containers_join_attachable_networks(swarm: Cluster) -> None:
    manager, worker, other = swarm
    network = create_network(manager, "open_net", "--attachable")
    create_network(manager, "closed_net")
    create_service(manager, "api", "--network", "open_net", *HOSTNAME_SERVER)
    served = short_ids(wait_for_tasks(manager, "api", 1))

    first_netns = run_container(worker, "one", "--network", "open_net", *HOSTNAME_SERVER)
    refused = worker.docker("run", "--network", "closed_net", *SLEEP, check=False)

    wait_until(lambda: bool(resolve(first_netns, "api")), "the service to resolve")
    assert {http_get(first_netns, resolve(first_netns, "api")[0])} == served
    assert "not manually attachable" in refused.stderr
    verbose = json.loads(manager.docker("network", "inspect", "--verbose", "open_net").stdout)[0]
    tasks_by_service = {name: service["Tasks"] for name, service in verbose["Services"].items()}
    assert [task["Name"] for task in tasks_by_service[""]] == ["one"]
    assert worker.address == tasks_by_service[""][0]["Info"]["Host IP"]
    assert tasks_by_service["api"][0]["Name"].startswith("api.1.")
    # Network names are unique across local and swarm scope.
    for flags in ("-d overlay bridge", "open_net", "-d overlay --scope=local any_net"):
        denied = manager.docker("network", "create", *flags.split(), check=False).stderr
        assert "already exists" in denied or "cannot downgrade" in denied
    # A container keeps its static address across a restart.
    static_ip = (
        first_address(str(network["IPAM"]["Config"][0]["Subnet"])).rpartition(".")[0] + ".77"
    )
    ip_flags = ("--network", "open_net", "--ip")
    run_container(other, "two", "--hostname", "second", *ip_flags, static_ip, *SLEEP)
    other.docker("restart", "-t", "0", "two")
    second_netns = Path(str(inspect_container(other, "two")["NetworkSettings"]["SandboxKey"]))
    assert (
        inspect_container(other, "two")["NetworkSettings"]["Networks"]["open_net"]["IPAddress"]
        == static_ip
    )
    worker.docker("network", "disconnect", "open_net", "one")
    new_ip = static_ip.replace(".77", ".78")
    worker.docker("network", "connect", "--ip", new_ip, "open_net", "one")
    for address, message in (
        (static_ip, "Address already in use"),
        ("192.0.2.9", "does not belong"),
    ):
        assert message in worker.docker("run", *ip_flags, address, *SLEEP, check=False).stderr
    wait_until(
        lambda: resolve(second_netns, "one") == [new_ip], "the other node's container to resolve"
    )
    assert (
        http_get(second_netns, resolve(second_netns, "one")[0])
        == inspect_container(worker, "one")["Id"][:12]
    )
    wait_until_resolved(first_netns, "second")
    worker.docker("rename", "one", "first")
    wait_until(lambda: resolve(second_netns, "first") == [new_ip], "the new name to resolve")
    assert resolve(second_netns, "one") == []
    again = worker.docker("network", "connect", "open_net", "first", check=False)
    assert "/first is already attached to network open_net" in again.stderr
    for host in (worker, other):
        # The refused container was created, as with Docker, and not started.
        tasks = host.docker("ps", "-aq", "-f", "label=com.docker.swarm.task").stdout.split()
        created = set(host.docker("ps", "-aq").stdout.split()) - set(tasks)
        host.docker("rm", "-f", *created)
    manager.docker("service", "rm", "api")
    manager.docker("network", "rm", "open_net")


@pytest.mark.parametrize("command", ["rm -f", "stop", "kill", "network disconnect brief_net"])
def test_network_is_free_when_its_last_container_has_left(swarm: Cluster, command: str) -> None:
    manager, worker, _ = swarm
    create_network(manager, "brief_net", "--attachable")
    for name in ("one", "two"):
        run_container(worker, name, "--network", "brief_net", *SLEEP)

    worker.docker(*command.split(), "one")
    worker.docker(*command.split(), "two")

    assert manager.docker("network", "rm", "brief_net").stdout == "brief_net\n"
    worker.docker("rm", "-f", "one", "two", check=False)


def test_name_and_subnet_are_free_when_a_network_is_removed(swarm: Cluster) -> None:
    manager = swarm[0]
    create_network(manager, "brief_net", "--attachable", "--subnet", "10.10.9.0/24")
    run_container(manager, "one", "--network", "brief_net", *SLEEP)
    manager.docker("rm", "-f", "one")

    manager.docker("network", "rm", "brief_net")

    manager.docker("network", "create", "--subnet", "10.10.9.0/24", "brief_net")
    assert manager.get("/networks/brief_net")["Scope"] == "local"
    manager.docker("network", "rm", "brief_net")


def test_container_with_restart_policy_runs_when_the_daemon_answers(swarm: Cluster) -> None:
    manager, worker, _ = swarm
    create_network(manager, "boot_net", "--attachable")
    run_container(worker, "one", "--restart", "always", "--network", "boot_net", *SLEEP)
    worker.docker("stop", "one")

    worker.stop()
    worker.start()

    assert inspect_container(worker, "one")["State"]["Status"] == "running"
    worker.docker("rm", "-f", "one")
    manager.docker("network", "rm", "boot_net")


@needs_no_esp
def test_encrypted_network_is_refused_without_kernel_esp(
    swarm: Cluster,
) -> None:
    """The error gives the reason; traffic never falls back to plaintext."""
    manager = swarm[0]
    create_network(manager, "vault_net", "--opt", "encrypted", "--attachable")
    create_service(manager, "safe", "--network", "vault_net", "--restart-condition", "none", *SLEEP)

    args = ("service", "ps", "--no-trunc", "--format", "{{.Error}}", "safe")
    wait_until(lambda: "IPsec ESP" in manager.docker(*args).stdout, "the reason to be shown")
    refused = manager.docker("run", "--network", "vault_net", *SLEEP, check=False)

    assert "the network vault_net is encrypted (--opt encrypted)" in refused.stderr
    manager.docker("rm", *manager.docker("ps", "-aq").stdout.split())


@needs_docker_cli(25)  # --health-start-interval
def test_no_request_is_lost_during_scaling_and_update(swarm: Cluster) -> None:
    """The servers exit immediately on stop, and drop their open connections."""
    manager = swarm[0]
    create_network(manager, "busy_net")
    create_service(
        manager, "api", "--replicas", "2", "--network", "busy_net", "-p", "8081:80",
        "--health-cmd", "wget -q -O /dev/null http://127.0.0.1/", "--health-interval", "5m",
        "--health-start-interval", "100ms", "--health-start-period", "30s",
        "--update-order", "start-first", "--update-parallelism", "2", *HOSTNAME_SERVER,
    )  # fmt: skip
    create_service(manager, "client", "--network", "busy_net", *SLEEP)
    wait_for_tasks(manager, "api", 2)
    netns = task_netns(swarm, wait_for_tasks(manager, "client", 1)[0])
    wait_until(lambda: bool(resolve(netns, "api")), "the service to resolve")
    vip = resolve(netns, "api")[0]
    mesh = host_netns(swarm[2]), swarm[1].address, 8081
    wait_until(lambda: bool(try_http_get(netns, vip, 80)), "the first answer")
    wait_until(lambda: bool(try_http_get(*mesh)), "the mesh")
    prioritize_containers(swarm)

    with steady_load(netns, vip, 80, rate=60) as inside, steady_load(*mesh, rate=60) as outside:
        for count in (6, 2):
            manager.docker("service", "scale", "-d", f"api={count}")
            wait_for_old_containers_to_exit(swarm, "api", wait_for_tasks(manager, "api", count))
        old = short_ids(wait_for_tasks(manager, "api", 2))
        manager.docker("service", "update", "-d", "--env-add", "ROUND=2", "api")
        wait_until(lambda: not old & short_ids(wait_for_tasks(manager, "api", 2)), "the update", 40)
        wait_for_old_containers_to_exit(swarm, "api", wait_for_tasks(manager, "api", 2))

    for stats in (inside, outside):
        assert stats.sent > 60
        assert stats.lost == []


def wait_for_old_containers_to_exit(swarm: Cluster, name: str, tasks: list[dict[str, Any]]) -> None:
    """Wait until only these tasks of a service have containers."""
    args = ("ps", "-q", "-f", f"label=com.docker.swarm.service.name={name}")
    wait_until(
        lambda: (
            {line for host in swarm for line in host.docker(*args).stdout.split()}
            == short_ids(tasks)
        ),
        f"the other containers of {name} to go",
    )


def test_traffic_continues_while_an_agent_is_down_and_tables_resync(
    swarm: Cluster,
) -> None:
    manager, worker, _ = swarm
    create_network(manager, "calm_net")
    create_service(manager, "api", "--mode", "global", "--network", "calm_net", *HOSTNAME_SERVER)

    def current_tasks() -> tuple[set[str], Path]:
        """Return the tasks' hostnames, and the namespace of the worker's task."""
        tasks = wait_for_tasks(manager, "api", 3)
        worker_task = next(task for task in tasks if host_of(swarm, task) is worker)
        return short_ids(tasks), task_netns(swarm, worker_task)

    before, netns = current_tasks()
    wait_until(lambda: len(resolve(netns, "tasks.api")) == 3, "all to resolve")
    vip = resolve(netns, "api")[0]

    worker.crash()
    during_outage = {http_get(netns, vip) for _ in range(24)}
    placement = ("--constraint", "node.role==manager")
    create_service(manager, "more", "--network", "calm_net", *placement, *HOSTNAME_SERVER)
    worker.start()

    def has_converged() -> bool:
        """Return whether all tasks respond; a slow restart may have replaced the worker's task."""
        hostnames, worker_netns = current_tasks()
        if not worker_netns.is_file() or not (vips := resolve(worker_netns, "more")):
            return False
        more = short_ids(wait_for_tasks(manager, "more", 1))
        return {http_get(worker_netns, vips[0])} == more and {
            http_get(worker_netns, vip) for _ in range(24)
        } == hostnames

    assert during_outage == before
    wait_until(has_converged, "the tables to converge", 40)
    wait_until_doctor_passes(swarm)


def test_manager_behind_nat_serves_and_carries_overlay_traffic(
    start_hosts: Callable[[int], Cluster],
) -> None:
    """The manager's public address is on no interface, and the NAT does no hairpinning."""
    public = "198.51.100.7"
    manager, worker = hosts = start_hosts(2)
    # The translation happens at the worker's interface, where a router would be.
    for command in (
        "add table ip public",
        "add chain ip public arriving { type filter hook prerouting priority -450; }",
        "add chain ip public leaving { type filter hook postrouting priority 450; }",
        f"add rule ip public arriving ip saddr {manager.address} ip saddr set {public}",
        f"add rule ip public leaving ip daddr {public} ip daddr set {manager.address}",
    ):
        run("nsenter", f"--net={host_netns(worker)}", "nft", command)
    route = ("ip", "route", "add", public, "via", manager.address)
    run("nsenter", f"--net={host_netns(worker)}", *route)
    load_busybox(hosts)

    manager.docker("swarm", "init", "--advertise-addr", public)
    worker.docker("swarm", "join", "--token", join_token(manager, "worker"), public)
    create_network(manager, "nat_net", "--attachable")
    run_container(
        manager, "server", "--network", "nat_net", "--hostname", "server", *HOSTNAME_SERVER
    )
    client = run_container(worker, "client", "--network", "nat_net", *SLEEP)

    wait_until_resolved(client, "server")
    wait_until(
        lambda: try_http_get(client, resolve(client, "server")[0], 80) == "server", "an answer"
    )
