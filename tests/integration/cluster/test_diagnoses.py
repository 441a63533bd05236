"""`skep status` and `skep doctor` name faults on real nodes, and nothing once they are healed."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.lan import read_cmdline
from tests.integration.cluster.services import create_service, running_tasks, wait_for_tasks
from tests.integration.cluster.task_networks import HOSTNAME_SERVER, try_http_get
from tests.support.waiting import wait_until

NEEDS_NEW_SWARM = True

_SERVE = ("--stop-grace-period=1s", "busybox", "httpd", "-f")


def list_problems(host: Host) -> list[str]:
    output = host.skep("status", "--format=json", check=False)
    problems = json.loads(output)["Problems"] if output else []
    return [f"{p['Reason']} {p['Name']}: {p['Message']}" for p in problems]


def wait_for_problem(host: Host, text: str) -> None:
    wait_until(lambda: any(text in problem for problem in list_problems(host)), repr(text), 40)


@contextmanager
def firewall(host: Host, hook: str, rule: str) -> Iterator[None]:
    chain = f"chain site {{ type filter hook {hook} priority -200; {rule}; }}"
    host.run("nft", f"table inet site {{ {chain}; }}")
    try:
        yield
    finally:
        host.run("nft", "delete", "table", "inet", "site")


@pytest.fixture(scope="module")
def manager(swarm: Cluster) -> Host:
    create_service(swarm[0], "web", "--mode=global", "-p", "8080:80", *_SERVE)
    wait_for_tasks(swarm[0], "web", 3)
    return swarm[0]


@pytest.fixture(autouse=True)
def _names_nothing_afterwards(manager: Host) -> Iterator[None]:
    yield
    wait_until(lambda: list_problems(manager) == [], "an empty status", 60)


def test_closed_tunnel_port_is_one_finding_and_gets_no_tasks(swarm: Cluster, manager: Host) -> None:
    victim = swarm[2]
    with firewall(victim, "input", "udp dport 4789 drop"):
        assert "open UDP port 4789" in victim.skep("network", "doctor", check=False)
        wait_for_problem(manager, f"{victim.hostname} ({victim.address}) is cut off")
        (problem,) = list_problems(manager)
        assert problem.startswith(f"path-blocked {victim.hostname}: ")
        assert "all 2 other nodes" in problem
        doctor = swarm[1].skep("doctor", check=False)
        assert f"cannot reach {victim.hostname} ({victim.address})" in doctor
        wait_for_problem(victim, f"{manager.hostname} ({manager.address})")

        wait_until(lambda: "nodes.cut_off" in manager.log.read_text(), "the decision", 30)
        spread = ("--replicas=3", "--replicas-max-per-node=1", "-p", "8081:80")
        create_service(manager, "api", *spread, *_SERVE)
        wait_for_problem(manager, "2 of 3 tasks run: no suitable node (max replicas")
        wait_for_problem(manager, "cut off from the task's networks: 1 node")
        assert victim.info()["NodeID"] not in {t["NodeID"] for t in running_tasks(manager, "api")}
    wait_for_tasks(manager, "api", 3)
    manager.docker("service", "rm", "api")


def test_worker_names_the_closed_port_of_its_manager(swarm: Cluster, manager: Host) -> None:
    worker = swarm[1]
    with firewall(manager, "input", f"ip saddr {worker.address} tcp dport 2377 drop"):
        text = f"cannot reach the manager at {manager.address}:2377"
        assert text in worker.skep("doctor", check=False)
        assert text in worker.skep("status", check=False)


def test_stopped_manager_is_named_by_its_own_node(manager: Host) -> None:
    pid = manager.manager_pid()
    assert pid is not None
    os.kill(pid, signal.SIGSTOP)
    try:
        assert "its own manager is unreachable" in manager.skep("status", check=False)
        assert "its own manager is unreachable" in manager.skep("doctor", check=False)
    finally:
        os.kill(pid, signal.SIGCONT)


def test_stopped_monitor_is_named(swarm: Cluster, manager: Host) -> None:
    worker = swarm[1]
    container = worker.docker("ps", "-q", "--filter=name=^web").stdout.strip()
    pid = worker.get(f"/containers/{container}/json")["State"]["Pid"]
    monitor = int(Path(f"/proc/{pid}/stat").read_text().split()[3])
    os.kill(monitor, signal.SIGSTOP)
    try:
        wait_for_problem(manager, f"process-stopped {worker.hostname}: ")
    finally:
        os.kill(monitor, signal.SIGCONT)


def test_published_port_that_the_host_drops_is_named(swarm: Cluster, manager: Host) -> None:
    with firewall(swarm[1], "prerouting", "iifname eth0 tcp dport { 22, 8080 } counter drop"):
        wait_for_problem(manager, "its own firewall drops the published port 8080/tcp")


def test_forward_chain_drops_a_published_port_by_its_target_port(
    swarm: Cluster, manager: Host
) -> None:
    worker = swarm[1]
    only_there = f"--constraint=node.hostname=={worker.hostname}"
    options = (only_there, "--stop-grace-period=1s", "-p", "8083:80")
    create_service(manager, "solo", *options, *HOSTNAME_SERVER)
    wait_for_tasks(manager, "solo", 1)

    def is_answered() -> bool:
        return bool(try_http_get(host_netns(manager), worker.address, 8083))

    with firewall(worker, "forward", "tcp dport 8083 drop"):
        wait_until(is_answered, "an answer of the task", 30)
        assert "its own firewall" not in worker.skep("doctor", check=False)
    with firewall(worker, "forward", "tcp dport 80 drop"):
        wait_for_problem(manager, "8083/tcp (which goes on to port 80)")
        assert not is_answered()
    manager.docker("service", "rm", "solo")


def test_paused_task_is_named_with_its_remedy(swarm: Cluster, manager: Host) -> None:
    worker = swarm[1]
    name = worker.docker("ps", "--format={{.Names}}", "--filter=name=^web").stdout.strip()
    worker.docker("pause", name)
    try:
        wait_for_problem(manager, f"task-paused {worker.hostname}: task {name} is paused")
        assert f"`docker unpause {name}`" in worker.skep("doctor", check=False)
    finally:
        worker.docker("unpause", name)


def test_disconnected_task_is_named_until_it_is_replaced(swarm: Cluster, manager: Host) -> None:
    worker = swarm[1]
    manager.docker("network", "create", "--driver=overlay", "back")
    only_there = f"--constraint=node.hostname=={worker.hostname}"
    options = (only_there, "--stop-grace-period=1s", "--network=back")
    create_service(manager, "cache", *options, *HOSTNAME_SERVER)
    wait_for_tasks(manager, "cache", 1)

    def get_container() -> str:
        return worker.docker("ps", "-q", "--filter=name=^cache").stdout.strip()

    worker.docker("network", "disconnect", "back", old := get_container())
    wait_for_problem(manager, "network back: replace it with `docker service update --force cache`")

    manager.docker("service", "update", "--detach", "--force", "cache")
    wait_until(lambda: get_container() not in ("", old), "the new task", 30)
    wait_until(lambda: list_problems(manager) == [], "an empty status", 60)
    new = get_container()
    request = ("exec", new, "wget", "-qO-", "http://cache")
    wait_until(lambda: new in worker.docker(*request, check=False).stdout, "its answer", 30)
    manager.docker("service", "rm", "cache")


def test_stopped_gateway_is_restarted(swarm: Cluster, manager: Host) -> None:
    worker = swarm[1]
    route = ("--label=skep.http.port=80", "-p", "8082:80")
    create_service(manager, "site", "--mode=global", *route, *_SERVE)
    wait_for_tasks(manager, "site", 3)

    def list_proxies() -> list[int]:
        pids = worker.network.processes(worker.number)
        return [pid for pid in pids if read_cmdline(pid).partition(b"\0")[0].endswith(b"haproxy")]

    wait_until(lambda: len(list_proxies()) == 2, "HAProxy's master and worker", 30)
    pids = list_proxies()
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)

    wait_until(lambda: len({*list_proxies()} - {*pids}) == 2, "a new master and worker", 60)
    assert {*list_proxies()}.isdisjoint(pids)
