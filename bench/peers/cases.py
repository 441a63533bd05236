"""The cases. Each round starts a new cluster, so only one product runs at a time."""

from __future__ import annotations

import itertools
import os
import time
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from http.client import HTTPException

from bench.containers.cases import seconds
from bench.harness.memory import read_memory_mb
from bench.harness.swarm_service import LIMIT_S
from bench.harness.swarms import load_busybox
from bench.peers.idle import IDLE_CASES
from bench.peers.orchestrator import HOSTS, IMAGE, Endpoint, Orchestrator, Product
from bench.swarm.measure import Case, Metric
from tests.integration.cluster.gateway import Connection, host_netns
from tests.integration.cluster.host import Host
from tests.integration.cluster.lan import kill_all
from tests.support.waiting import wait_until

_FEW, _MANY = HOSTS, 100
# All products finish some work in the background after a change.
_SETTLE_S = 3.0
# Listing many tasks is expensive for a manager, so poll less often then.
_PAUSE_S, _PAUSE_WITH_MANY_S = 0.02, 0.25
_REQUEST_TIMEOUT_S = 1.0


def run_service(product: Product) -> list[float]:
    """Take one manager and two workers through the life of a service."""
    with product.create(HOSTS) as cluster:
        return list(_run_steps(cluster))


def _run_steps(cluster: Orchestrator) -> Iterator[float]:
    """Yield the values in the order of the case's metrics."""
    manager, worker, victim = cluster.hosts
    yield seconds(lambda: cluster.start(managers=1)) + seconds(cluster.wait_for_nodes)
    load_busybox(cluster.hosts, IMAGE)
    time.sleep(_SETTLE_S)
    yield _measure_memory_mb(manager)
    yield _measure_memory_mb(worker)

    yield _time_change(cluster, lambda: cluster.deploy(_FEW, "1"), _FEW, "1")
    _settle(cluster, _FEW)
    yield from _measure_update(cluster, "2")
    _settle(cluster, _FEW)

    assert victim.address in {endpoint.address for endpoint in cluster.list_endpoints()}
    yield _time_change(cluster, lambda: victim.network.unplug(victim.number), _FEW, "2", victim)
    victim.network.plug(victim.number)
    cluster.wait_for_nodes()
    _settle(cluster, _FEW)

    few_mb = _measure_memory_mb(*cluster.hosts)
    yield _time_change(cluster, lambda: cluster.scale(_MANY), _MANY, "2")
    time.sleep(_SETTLE_S)
    yield (_measure_memory_mb(*cluster.hosts) - few_mb) / (_MANY - _FEW)


def kill_leader(product: Product) -> tuple[float]:
    """Kill all processes on the host of three managers' leader, and time the next write."""
    with product.create(HOSTS) as cluster:
        cluster.start(managers=HOSTS)
        time.sleep(_SETTLE_S)
        leader = cluster.find_leader()
        follower = next(host for host in cluster.hosts if host is not leader)
        _poll(lambda: cluster.try_write(follower), "a write")
        pids = leader.network.processes(leader.number)
        start_s = time.perf_counter()
        kill_all(pids)
        _poll(lambda: cluster.try_write(follower), "a write without the leader")
        return (time.perf_counter() - start_s,)


def lose_leader(product: Product) -> tuple[float]:
    """Take down the link of three managers' leader, and time its replica's answer elsewhere."""
    with product.create(HOSTS) as cluster:
        cluster.start(managers=HOSTS)
        cluster.wait_for_nodes()
        load_busybox(cluster.hosts, IMAGE)
        leader = cluster.find_leader()
        cluster.hosts.sort(key=lambda host: host is leader)  # the first host is the client's
        _time_change(cluster, lambda: cluster.deploy(_FEW, "1"), _FEW, "1")
        _settle(cluster, _FEW)
        time.sleep(_SETTLE_S)
        assert leader.address in {endpoint.address for endpoint in cluster.list_endpoints()}

        def unplug() -> None:
            leader.network.unplug(leader.number)
            _poll(lambda: cluster.try_write(cluster.hosts[0]), "a new leader")

        return (_time_change(cluster, unplug, _FEW, "1", leader),)


def _time_change(
    cluster: Orchestrator,
    change: Callable[[], None],
    replicas: int,
    version: str,
    lost: Host | None = None,
) -> float:
    """Time a change until that many replicas have answered, not counting those of a lost host."""
    answered: set[Endpoint] = set()

    def have_all_answered() -> bool:
        listed = {
            endpoint
            for endpoint in cluster.list_endpoints()
            if lost is None or endpoint.address != lost.address
        }
        answered.update(new for new in listed - answered if _fetch(cluster, new) == version)
        return len(listed & answered) == replicas

    start_s = time.perf_counter()
    change()
    pause_s = _PAUSE_WITH_MANY_S if replicas == _MANY else _PAUSE_S
    _poll(have_all_answered, f"{replicas} replicas to answer", pause_s)
    return time.perf_counter() - start_s


def _measure_update(cluster: Orchestrator, version: str) -> tuple[float, float]:
    """Return the time until all replicas answer with the version, and the failed requests.

    The client looks the replicas up before each request, takes them in turn, and never retries.
    """
    updated: set[Endpoint] = set()
    turns = itertools.count()
    failures = 0

    def send_request() -> bool:
        nonlocal failures
        endpoints = sorted(cluster.list_endpoints())
        endpoint = endpoints[next(turns) % len(endpoints)]
        answer = _fetch(cluster, endpoint)
        failures += answer is None
        if answer == version:
            updated.add(endpoint)
        return len(updated.intersection(endpoints)) == _FEW

    start_s = time.perf_counter()
    cluster.update(version)
    _poll(send_request, "the update")
    return time.perf_counter() - start_s, failures


def _fetch(cluster: Orchestrator, endpoint: Endpoint) -> str | None:
    """Return the version that a replica answers to the first host, or None if the request fails."""
    connection = Connection(host_netns(cluster.hosts[0]), *endpoint, _REQUEST_TIMEOUT_S)
    with suppress(OSError, HTTPException), closing(connection):
        if (response := connection.get()).status == 200:
            return response.body.decode().strip()
    return None


def _settle(cluster: Orchestrator, replicas: int) -> None:
    def is_settled() -> bool:
        running = sum(len(host.get("/containers/json")) for host in cluster.hosts)
        return running == replicas and cluster.is_settled()

    wait_until(is_settled, f"exactly {replicas} containers", LIMIT_S)


def _measure_memory_mb(*hosts: Host) -> float:
    """Return the memory of all processes of the hosts, except those inside containers."""
    return sum(
        read_memory_mb(filter(_is_outside_containers, host.network.processes(host.number)))
        for host in hosts
    )


def _is_outside_containers(pid: int) -> bool:
    try:
        return os.path.samefile(f"/proc/{pid}/ns/pid", "/proc/self/ns/pid")
    except OSError:
        return False


def _poll(condition: Callable[[], bool], description: str, pause_s: float = _PAUSE_S) -> None:
    """Wait for a condition. Unlike `wait_until`, the pause does not grow with the wait."""
    deadline_s = time.perf_counter() + LIMIT_S
    while not condition():
        if time.perf_counter() > deadline_s:
            message = f"timed out waiting for {description}"
            raise TimeoutError(message)
        time.sleep(pause_s)


_SERVICE_METRICS = (
    Metric("start a cluster", "s"),
    Metric("memory of an idle manager", "MB"),
    Metric("memory of an idle worker", "MB"),
    Metric(f"deploy {_FEW} replicas", "s"),
    Metric(f"update {_FEW} replicas", "s"),
    Metric("failed requests in the update", "count"),
    Metric("node lost, replica elsewhere", "s"),
    Metric(f"scale to {_MANY} replicas", "s"),
    Metric("memory for each task", "MB"),
)
CASES = [
    Case("service", _SERVICE_METRICS, run_service, rounds=2),
    Case("leader", (Metric("leader killed, next write", "s"),), kill_leader, rounds=3),
    Case("lost-leader", (Metric("leader lost, replica elsewhere", "s"),), lose_leader, rounds=2),
    *IDLE_CASES,
]
