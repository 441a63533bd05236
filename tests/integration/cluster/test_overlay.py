"""Services on overlay networks of a swarm: by name, by address, from node to node."""

from __future__ import annotations

import json
import socket
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from api.addresses import first_address
from tests.integration.cluster.cpu_priority import prioritize_containers
from tests.integration.cluster.docker_cli import needs_docker_cli
from tests.integration.cluster.doctor import wait_until_doctor_passes
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.lan import run
from tests.integration.cluster.services import (
    create_service,
    load_busybox,
    tasks,
    wait_for_tasks,
    wait_until_empty,
)
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.swarm import join_token
from tests.integration.cluster.test_tasks import container_of, host_of
from tests.integration.node.dns_client import resolve_addresses
from tests.integration.node.node import wait_until
from tests.integration.node.overlay_harness import in_namespace
from tests.integration.node.packet_capture import needs_no_esp

# Answers with its host name, which is the start of the container's id, on port 80.
HOSTNAME_SERVER = (
    "busybox", "sh", "-c",
    "mkdir -p /www && hostname > /www/index.html && exec httpd -f -p 80 -h /www",
)  # fmt: skip
SLEEP = ("busybox", "sleep", "1000")


@pytest.fixture(autouse=True)
def _empty_again(swarm: Cluster) -> Iterator[None]:
    """Remove what a test made, and see the containers go, and with them the networks."""
    yield
    manager = swarm[0]
    if services := manager.docker("service", "ls", "-q").stdout.split():
        manager.docker("service", "rm", *services)
    wait_until_empty(swarm)
    shown = manager.docker("network", "ls", "-q", "-f", "scope=swarm", "-f", "name=net").stdout
    if shown:
        manager.docker("network", "rm", *shown.split())


def create_network(manager: Host, name: str, *words: str) -> dict[str, Any]:
    """Create an overlay network; return it as it is shown."""
    manager.docker("network", "create", "-d", "overlay", *words, name)
    shown: list[dict[str, Any]] = json.loads(manager.docker("network", "inspect", name).stdout)
    return shown[0]


def sandbox(swarm: Cluster, task: dict[str, Any]) -> Path:
    """Return where the network namespace of a task is."""
    return Path(container_of(swarm, task)["NetworkSettings"]["SandboxKey"])


def resolve(place: Path, name: str) -> list[str]:
    """Return what is found by a name in a network namespace."""
    return resolve_addresses(str(place), name)


def http_get(place: Path, address: str, port: int = 80, path: str = "/") -> str:
    """Return what is answered by HTTP at an address, asked in a network namespace.

    Waits for who answers to listen: a task without a health check is running before that.
    """
    answers: list[str] = []

    def is_answered() -> bool:
        try:
            answers.append(http_get_once(place, address, port, path))
        except ConnectionRefusedError:
            return False
        return True

    wait_until(is_answered, f"{address}:{port} to listen", 10)
    return answers[0]


def http_get_once(place: Path, address: str, port: int, path: str = "/") -> str:
    """Return what is answered by HTTP at an address, asked in a network namespace."""

    def ask() -> str:
        with socket.create_connection((address, port), 5) as connection:
            connection.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
            return connection.makefile().read().splitlines()[-1]

    return in_namespace(place, ask)


def wait_until_resolved(place: Path, name: str) -> None:
    """Wait until a name has exactly one address."""
    wait_until(lambda: len(resolve(place, name)) == 1, f"{name} to be found")


def short_ids(tasks: list[dict[str, Any]]) -> set[str]:
    """Return the host names of tasks' containers, with which they answer."""
    return {each["Status"]["ContainerStatus"]["ContainerID"][:12] for each in tasks}


def test_tasks_of_three_nodes_find_one_another_by_name(swarm: Cluster) -> None:
    manager = swarm[0]
    create_network(manager, "shop_net")
    create_service(manager, "api", "--replicas", "3", "--network", "shop_net", *HOSTNAME_SERVER)
    named = ("--hostname", "on-{{.Node.Hostname}}", "-p", "8081:80")
    create_service(manager, "client", "--mode", "global", "--network", "shop_net", *named, *SLEEP)
    served = short_ids(wait_for_tasks(manager, "api", 3))
    names = [*served, *(f"on-host{host.number}" for host in swarm)]

    for task in wait_for_tasks(manager, "client", 3):
        shown = container_of(swarm, task)
        hosts = [line.split() for line in Path(shown["HostsPath"]).read_text().splitlines()]
        own_lines = [line[0] for line in hosts if shown["Config"]["Hostname"] in line]
        assert own_lines == [shown["NetworkSettings"]["Networks"]["shop_net"]["IPAddress"]]
        for name in names:
            wait_until_resolved(sandbox(swarm, task), name)
        place = sandbox(swarm, task)
        wait_until(lambda at=place: len(resolve(at, "tasks.api")) == 3, "all to be found")  # type: ignore[misc] # bound
        (virtual,) = resolve(place, "api")
        own = resolve(place, "tasks.api")
        assert virtual not in own
        assert served == {http_get(place, virtual) for _ in range(24)}
        assert served == {http_get(place, each) for each in own}


def host_netns(host: Host) -> Path:
    """Return where a host's own network namespace is."""
    return Path("/run/netns", host.network.namespace(host.number))


def test_a_published_port_is_answered_on_every_node(swarm: Cluster) -> None:
    manager = swarm[0]
    create_service(manager, "web", "--replicas", "2", "-p", "8080:80", *HOSTNAME_SERVER)
    served = short_ids(wait_for_tasks(manager, "web", 2))
    client = host_netns(swarm[2])

    for address in [place for host in swarm for place in (host.address, host.address6)]:
        wait_until(
            lambda at=address: served == {try_http_get(client, at, 8080) for _ in range(12)},  # type: ignore[misc] # bound
            f"all tasks behind {address}",
        )
    for address in ("127.0.0.1", "::1"):
        assert try_http_get(host_netns(manager), address, 8080) in served

    manager.docker("service", "rm", "web")
    wait_until(lambda: not try_http_get(client, manager.address, 8080), "the port to be closed")


def test_the_ingress_network_is_made_anew_with_another_subnet(swarm: Cluster) -> None:
    """Not while services publish ports over it; after that as before."""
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
            lambda at=host: "ingress" not in at.run("nft", "list", "tables"),  # type: ignore[misc] # bound
            f"{host.hostname} to leave the mesh",
        )
    # One that is there already waits for the network.
    create_service(manager, "web", "--replicas", "2", "-p", "8083:80", *HOSTNAME_SERVER)
    wait_until(
        lambda: (
            ["ingress network is missing"] * 2
            == [each["Status"].get("Err", "")[-26:] for each in tasks(manager, "web")]
        ),
        "the tasks to wait",
    )
    subnet = ("--subnet", "10.244.0.0/16", "--gateway", "10.244.0.2")
    create_network(manager, "mesh", "--ingress", *subnet)
    second = manager.docker("network", "create", "-d", "overlay", "--ingress", "more", check=False)

    assert "is already present" in second.stderr
    made = wait_for_tasks(manager, "web", 2)
    given = [each["NetworksAttachments"][0]["Addresses"][0] for each in made]
    assert all(each.startswith("10.244.0.") and each.endswith("/16") for each in given)
    for host in swarm:
        for address in (host.address, host.address6):
            wait_until(
                lambda at=address: (
                    short_ids(made)  # type: ignore[misc] # bound
                    == {try_http_get(host_netns(manager), at, 8083) for _ in range(12)}
                ),
                f"all tasks behind {address}",
            )
        wait_until_doctor_passes([host])


# Answers with the address of who asks.
CLIENT_IP_SERVER = (
    "busybox", "sh", "-c",
    "mkdir -p /w/cgi-bin && printf '#!/bin/sh\\necho; echo $REMOTE_ADDR\\n' > /w/cgi-bin/who && "
    "chmod +x /w/cgi-bin/who && exec httpd -f -p 80 -h /w",
)  # fmt: skip


def test_with_the_local_policy_nodes_answer_for_their_own_tasks(swarm: Cluster) -> None:
    """Load balancers in front ask for the health, and tasks see who their clients are."""
    manager, worker, other = swarm
    client = host_netns(other)
    labels = ("--label", "skep.ingress.policy=local", "--label", "skep.ingress.health-port=9090")
    there = ("--constraint", "node.hostname==host1", "-p", "8082:80")
    create_service(manager, "web", *labels, *there, *CLIENT_IP_SERVER)
    wait_for_tasks(manager, "web", 1)
    wait_until(lambda: get_health(client, worker) == (200, 1), "the node with a task to be healthy")
    wait_until(lambda: get_health(client, manager) == (503, 0), "a node without one to say so")
    # A task without a health check is running before it listens.
    for address in (worker.address, worker.address6):
        wait_until(lambda at=address: bool(try_http_get(client, at, 8082)), "an answer")  # type: ignore[misc] # bound

    for mine, theirs in ((worker.address, other.address), (worker.address6, other.address6)):
        seen = http_get(client, mine, 8082, "/cgi-bin/who")
        assert seen.strip("[]").removeprefix("::ffff:") == theirs
    assert try_http_get(client, manager.address, 8082) == ""
    taken = manager.docker(
        "service", "create", "-p", "9090:80", "--name", "late", *SLEEP, check=False
    )
    assert "port '9090' is already in use by service 'web'" in taken.stderr
    manager.docker("service", "scale", "-d", "web=0")
    wait_until(lambda: get_health(client, worker) == (503, 0), "the node to have no task")
    manager.docker("service", "update", "-d", "--label-rm", "skep.ingress.health-port", "web")
    wait_until(lambda: get_health(client, worker) == (0, 0), "the port to be closed")


def get_health(place: Path, host: Host) -> tuple[int, int]:
    """Return the status that a node tells on the health port, and its number of tasks."""

    def ask() -> tuple[int, int]:
        with socket.create_connection((host.address, 9090), 5) as connection:
            connection.sendall(b"GET /healthz HTTP/1.1\r\nHost: a\r\n\r\n")
            head, _, body = connection.makefile().read().partition("\n\n")
        return int(head.split()[1]), int(json.loads(body)["localEndpoints"])

    try:
        return in_namespace(place, ask)
    except (OSError, IndexError):  # nobody there, or gone before the answer
        return 0, 0


def try_http_get(place: Path, address: str, port: int) -> str:
    """Return what is answered at an address, "" for nothing."""
    try:
        return http_get_once(place, address, port)
    except (OSError, IndexError):
        return ""


def inspect_container(host: Host, name: str) -> dict[str, Any]:
    """Return `docker inspect` of a container."""
    shown: list[dict[str, Any]] = json.loads(host.docker("inspect", name).stdout)
    return shown[0]


def run_container(host: Host, name: str, *words: str) -> Path:
    """Run a container that is no task; return where its network namespace is."""
    host.docker("run", "-d", "--name", name, "--stop-timeout", "0", *words)
    return Path(str(inspect_container(host, name)["NetworkSettings"]["SandboxKey"]))


def test_containers_that_are_no_tasks_are_on_attachable_networks(swarm: Cluster) -> None:
    manager, worker, other = swarm
    opened = create_network(manager, "open_net", "--attachable")
    create_network(manager, "closed_net")
    create_service(manager, "api", "--network", "open_net", *HOSTNAME_SERVER)
    served = short_ids(wait_for_tasks(manager, "api", 1))

    one = run_container(worker, "one", "--network", "open_net", *HOSTNAME_SERVER)
    refused = worker.docker("run", "--network", "closed_net", *SLEEP, check=False)

    wait_until(lambda: bool(resolve(one, "api")), "the service to be found")
    assert {http_get(one, resolve(one, "api")[0])} == served
    assert "not manually attachable" in refused.stderr
    verbose = json.loads(manager.docker("network", "inspect", "--verbose", "open_net").stdout)[0]
    shown = {name: service["Tasks"] for name, service in verbose["Services"].items()}
    assert ["one"] == [each["Name"] for each in shown[""]]
    assert worker.address == shown[""][0]["Info"]["Host IP"]
    assert shown["api"][0]["Name"].startswith("api.1.")
    # One name for one network: those of the node and of the cluster are asked for alike.
    for wanted in ("-d overlay bridge", "open_net", "-d overlay --scope=local any_net"):
        denied = manager.docker("network", "create", *wanted.split(), check=False).stderr
        assert "already exists" in denied or "cannot downgrade" in denied
    # With the address that it asks for, before and after a restart.
    wish = first_address(str(opened["IPAM"]["Config"][0]["Subnet"])).rpartition(".")[0] + ".77"
    asking_for = ("--network", "open_net", "--ip")
    run_container(other, "two", "--hostname", "second", *asking_for, wish, *SLEEP)
    other.docker("restart", "-t", "0", "two")
    two = Path(str(inspect_container(other, "two")["NetworkSettings"]["SandboxKey"]))
    assert (
        inspect_container(other, "two")["NetworkSettings"]["Networks"]["open_net"]["IPAddress"]
        == wish
    )
    worker.docker("network", "disconnect", "open_net", "one")
    moved = wish.replace(".77", ".78")
    worker.docker("network", "connect", "--ip", moved, "open_net", "one")
    for address, words in ((wish, "Address already in use"), ("192.0.2.9", "does not belong")):
        assert words in worker.docker("run", *asking_for, address, *SLEEP, check=False).stderr
    wait_until(lambda: resolve(two, "one") == [moved], "the other node's container to be found")
    assert http_get(two, resolve(two, "one")[0]) == inspect_container(worker, "one")["Id"][:12]
    wait_until_resolved(one, "second")
    worker.docker("rename", "one", "first")
    wait_until(lambda: resolve(two, "first") == [moved], "the new name to be found")
    assert resolve(two, "one") == []
    again = worker.docker("network", "connect", "open_net", "first", check=False)
    assert "/first is already attached to network open_net" in again.stderr
    for host in (worker, other):
        # The refused one was created, as with Docker, and not started.
        tasks = host.docker("ps", "-aq", "-f", "label=com.docker.swarm.task").stdout.split()
        created = set(host.docker("ps", "-aq").stdout.split()) - set(tasks)
        host.docker("rm", "-f", *created)
    manager.docker("service", "rm", "api")
    wait_until(
        lambda: manager.docker("network", "rm", "open_net", check=False).returncode == 0,
        "the network to be free",
    )


@needs_no_esp
def test_on_an_encrypted_network_nothing_starts_where_the_kernel_cannot_encrypt(
    swarm: Cluster,
) -> None:
    """And the user is told; it is never in the clear instead."""
    manager = swarm[0]
    create_network(manager, "vault_net", "--opt", "encrypted", "--attachable")
    create_service(manager, "safe", "--network", "vault_net", "--restart-condition", "none", *SLEEP)

    words = ("service", "ps", "--no-trunc", "--format", "{{.Error}}", "safe")
    wait_until(lambda: "IPsec ESP" in manager.docker(*words).stdout, "the reason to be shown")
    refused = manager.docker("run", "--network", "vault_net", *SLEEP, check=False)

    assert "the network vault_net is encrypted (--opt encrypted)" in refused.stderr
    manager.docker("rm", *manager.docker("ps", "-aq").stdout.split())


@needs_docker_cli(25)  # --health-start-interval
def test_no_request_is_lost_while_a_service_grows_shrinks_and_is_updated(swarm: Cluster) -> None:
    """Not even by servers that end at once, with all that they have begun."""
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
    place = sandbox(swarm, wait_for_tasks(manager, "client", 1)[0])
    wait_until(lambda: bool(resolve(place, "api")), "the service to be found")
    virtual = resolve(place, "api")[0]
    mesh = host_netns(swarm[2]), swarm[1].address, 8081
    wait_until(lambda: bool(try_http_get(place, virtual, 80)), "the first answer")
    wait_until(lambda: bool(try_http_get(*mesh)), "the mesh")
    prioritize_containers(swarm)

    with steady_load(place, virtual, 80, rate=60) as inside, steady_load(*mesh, rate=60) as outside:
        for count in (6, 2):
            manager.docker("service", "scale", "-d", f"api={count}")
            wait_for_old_containers_to_exit(swarm, "api", wait_for_tasks(manager, "api", count))
        old = short_ids(wait_for_tasks(manager, "api", 2))
        manager.docker("service", "update", "-d", "--env-add", "ROUND=2", "api")
        wait_until(lambda: not old & short_ids(wait_for_tasks(manager, "api", 2)), "the update", 40)
        wait_for_old_containers_to_exit(swarm, "api", wait_for_tasks(manager, "api", 2))

    for account in (inside, outside):
        assert account.sent > 60
        assert account.lost == []


def wait_for_old_containers_to_exit(swarm: Cluster, name: str, tasks: list[dict[str, Any]]) -> None:
    """Wait until a service has no other containers than those of these tasks."""
    words = ("ps", "-q", "-f", f"label=com.docker.swarm.service.name={name}")
    wait_until(
        lambda: (
            {each for host in swarm for each in host.docker(*words).stdout.split()}
            == short_ids(tasks)
        ),
        f"the other containers of {name} to go",
    )


def test_traffic_goes_on_while_an_agent_is_away_and_is_right_when_it_is_back(
    swarm: Cluster,
) -> None:
    manager, worker, _ = swarm
    create_network(manager, "calm_net")
    create_service(manager, "api", "--mode", "global", "--network", "calm_net", *HOSTNAME_SERVER)

    def present() -> tuple[set[str], Path]:
        """Return what the tasks answer, and where the worker's is."""
        tasks = wait_for_tasks(manager, "api", 3)
        mine = next(each for each in tasks if host_of(swarm, each) is worker)
        return short_ids(tasks), sandbox(swarm, mine)

    before, place = present()
    wait_until(lambda: len(resolve(place, "tasks.api")) == 3, "all to be found")
    virtual = resolve(place, "api")[0]

    worker.crash()
    while_away = {http_get(place, virtual) for _ in range(24)}
    there = ("--constraint", "node.role==manager")
    create_service(manager, "more", "--network", "calm_net", *there, *HOSTNAME_SERVER)
    worker.start()

    def is_right() -> bool:
        """Tell whether all are found; the worker's task is another one if it was slow to come."""
        now, at = present()
        if not at.is_file() or not (found := resolve(at, "more")):
            return False
        more = short_ids(wait_for_tasks(manager, "more", 1))
        return {http_get(at, found[0])} == more and {
            http_get(at, virtual) for _ in range(24)
        } == now

    assert while_away == before
    wait_until(is_right, "the tables to be right", 40)
    wait_until_doctor_passes(swarm)


def test_manager_behind_nat_serves_and_carries_overlay_traffic(
    lan_of: Callable[[int], Cluster],
) -> None:
    """Its public address is on no interface, and does not lead back to it."""
    public = "198.51.100.7"
    manager, worker = hosts = lan_of(2)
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
