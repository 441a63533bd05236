"""A node's traffic without its daemon, and without managers.

The first host is the only manager. The tests watch the second, and the last one ends the swarm.
"""

from __future__ import annotations

import os
import re
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, nullcontext
from pathlib import Path

import pytest

from engine.networks.adapters.netns import enter_network
from tests.integration.cluster.gateway import (
    Connection,
    container_netns,
    host_netns,
    load_web,
    needs_haproxy,
    steady_requests,
    wait_until_routed,
)
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.lan import run
from tests.integration.cluster.leftovers import find_swarm_leftovers
from tests.integration.cluster.services import wait_for_tasks
from tests.integration.cluster.task_networks import (
    between_lookups,
    get_health,
    resolve,
    steady_lookups,
    wait_for_more,
    wait_for_more_responses,
)
from tests.integration.node.dns_client import RESOLVER, build_query
from tests.integration.node.standby import find_standby
from tests.support.waiting import read_process_state, wait_until

pytestmark = [needs_haproxy, pytest.mark.timeout(300)]

HEARTBEAT = "60s"  # no task is replaced


@pytest.fixture(scope="module")
def client(swarm: Cluster) -> Path:
    """Return the namespace of a container on the second host. Both workers have a task of `web`."""
    manager, worker, _ = swarm
    load_web(swarm, {"1": {}})
    manager.docker("network", "create", "-d", "overlay", "--attachable", "front")
    manager.docker(
        "service", "create", "-d", "--name", "web", "--mode", "global", "--network", "front",
        "--constraint", "node.role==worker", "-p", "8080:80", "--label", "skep.http.port=80",
        "--label", "skep.ingress.health-port=9090", "--label", "skep.ingress.policy=local", "web:1",
    )  # fmt: skip
    wait_for_tasks(manager, "web", 2)
    worker.docker("run", "-d", "--name", "client", "--network", "front", "busybox", "sleep", "1d")
    namespace = container_netns(worker, "client")
    wait_until(lambda: len(resolve(namespace, "tasks.web")) == 2, "both tasks to be known")
    wait_until_routed(namespace, resolve(namespace, "web")[0], 80, "1")
    return namespace


def wait_until_daemon_answers_names(host: Host) -> None:
    wait_until(lambda: not find_standby(host, "standby-server"), "the standby's server to end", 30)


@pytest.mark.parametrize("fault", ["crash", "freeze", "stop"])
def test_names_resolve_while_the_daemon_is_away(swarm: Cluster, client: Path, fault: str) -> None:
    worker = swarm[1]

    with steady_lookups(client) as results:
        wait_for_more(results)
        with nullcontext() if fault == "stop" else between_lookups:
            getattr(worker, fault)()
        wait_for_more(results)
        worker.thaw() if fault == "freeze" else worker.start()
        wait_until_daemon_answers_names(worker)
        wait_for_more(results)

    assert (set(results), len(find_standby(worker))) == ({(1, 2)}, 1)


def test_query_that_a_killed_daemon_has_not_read_is_answered(swarm: Cluster, client: Path) -> None:
    """The query arrives just before the kill, and before the holder has noticed anything."""
    worker = swarm[1]
    (holder,) = find_standby(worker)
    stopped = (holder, worker.process.pid)

    with open_resolver_socket(client) as resolver, ExitStack() as stack:
        stack.callback(wait_until_daemon_answers_names, worker)
        stack.callback(worker.revive)
        try:
            for pid in stopped:
                os.kill(pid, signal.SIGSTOP)
            wait_until(lambda: {*map(read_process_state, stopped)} == {"T"}, "both to stop")
            resolver.send(build_query("tasks.web"))
        finally:
            worker.crash()
            os.kill(holder, signal.SIGCONT)

        assert int.from_bytes(resolver.recv(4096)[6:8]) == 2  # the number of answers


def open_resolver_socket(namespace: Path) -> socket.socket:
    def connect() -> socket.socket:
        enter_network(namespace)
        resolver = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        resolver.settimeout(30)
        resolver.connect(RESOLVER)
        return resolver

    with ThreadPoolExecutor(1) as pool:
        return pool.submit(connect).result()


_UNMOUNT = (
    'for pin in "$1"/netns/* "$1"/overlay/*; do umount "$pin" || exit; done; shift; exec "$@"'
)


def test_daemon_in_a_new_mount_namespace_recovers_the_namespaces(
    swarm: Cluster, client: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    worker = swarm[1]
    address, log_size = resolve(client, "web")[0], len(worker.log.read_text())
    unshare = ["unshare", "--mount", "sh", "-c", _UNMOUNT, "-", str(worker.root / "exec")]

    with steady_requests(Connection(client, address, 80)) as tally, steady_lookups(client) as names:
        with between_lookups:
            worker.crash()
        with monkeypatch.context() as patch:
            patch.setattr(Host, "daemon", [*unshare, *worker.daemon])
            worker.start()
        wait_until_daemon_answers_names(worker)
        wait_until(lambda: get_health(host_netns(swarm[0]), worker) == (200, 1), "health")
        wait_for_more_responses([tally])
        log = worker.log.read_text()[log_size:]
        with between_lookups:
            worker.crash()
        worker.start()

    assert (set(names), tally.failures) == ({(1, 2)}, [])
    assert re.findall(r"network\.\w*(?:recovered|restored|lost|failed|removed)", log) == [
        "network.namespaces_recovered"
    ]


def test_tunnel_that_cannot_be_restored_is_named_until_it_can(swarm: Cluster, client: Path) -> None:
    manager, worker, _ = swarm
    network = manager.get("/networks/front")
    vni = network["Options"]["com.docker.network.driver.overlay.vxlanid_list"]
    pin = str(worker.root / "exec/overlay" / network["Id"])
    worker.crash()
    run("nsenter", f"--net={pin}", "ip", "link", "delete", f"vx{vni}")
    run("umount", pin)
    worker.run("ip", "link", "add", "foreign", "type", "vxlan", "id", vni, "dstport", "4789")

    worker.start()

    def is_named() -> bool:
        return f"VXLAN id {vni}" in manager.skep("status", check=False)

    wait_until(is_named, "the finding", 30)
    worker.run("ip", "link", "delete", "foreign")
    wait_until(lambda: not is_named(), "the end of the finding", 60)
    wait_until(lambda: len(resolve(client, "tasks.web")) == 2, "both tasks to be reached", 30)
    for address in resolve(client, "tasks.web"):
        with closing(Connection(client, address, 80)) as connection:
            assert connection.get("/").version == "1"


def test_killed_holder_is_replaced(swarm: Cluster, client: Path) -> None:
    worker = swarm[1]
    (pid,) = find_standby(worker)

    os.kill(pid, signal.SIGKILL)

    def holds_sockets() -> bool:
        pids = set(find_standby(worker)) - {pid}
        return len(pids) == 1 and len(os.listdir(f"/proc/{pids.pop()}/fd")) >= 11

    wait_until(holds_sockets, "a new holder with the sockets of two containers")
    worker.freeze()
    try:
        assert len(resolve(client, "tasks.web")) == 2
    finally:
        worker.thaw()


def test_gateway_survives_a_dead_peer_without_its_daemon(swarm: Cluster, client: Path) -> None:
    _, worker, other = swarm
    address = resolve(client, "web")[0]

    with ExitStack() as stack:
        tallies = [
            stack.enter_context(steady_requests(Connection(client, address, 80), path))
            for path in ("/", "/", "/?delay_ms=50")
        ]
        wait_for_more_responses(tallies)
        worker.crash()
        stack.callback(worker.start)
        other.network.unplug(other.number)
        stack.callback(other.network.plug, other.number)
        wait_for_more_responses(tallies)

    assert [tally.failures for tally in tallies] == [[], [], []]


def test_restarted_daemon_works_without_managers_and_leaves_nothing(
    swarm: Cluster, client: Path
) -> None:
    manager, worker, other = swarm
    wait_until(lambda: len(resolve(client, "tasks.web")) == 2, "both tasks to be reached", 30)
    address = resolve(client, "web")[0]
    manager.crash()

    with steady_requests(Connection(client, address, 80)) as tally:
        with steady_lookups(client) as results:
            with between_lookups:
                worker.crash()
            worker.start()
            wait_until(lambda: get_health(host_netns(manager), worker) == (200, 1), "health")
            wait_for_more(results)
        other.network.unplug(other.number)
        wait_until(lambda: len(resolve(client, "tasks.web")) == 1, "the probes to drop a task", 30)
        wait_for_more_responses([tally])
    worker.docker("swarm", "leave")

    assert (set(results), tally.failures) == ({(1, 2)}, [])
    wait_until(lambda: not find_standby(worker), "the standby to end")
    assert [*find_swarm_leftovers(worker), *(worker.root / "exec").glob("standby*")] == []
