"""Count the failed requests after a node's power cut, and while a node's daemon is away."""

from __future__ import annotations

import http.client
import struct
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from bench.harness.network_cluster import BenchCluster
from bench.managers.store import Report
from tests.integration.cluster.gateway import Connection, container_netns, wait_until_routed
from tests.integration.cluster.host import Host
from tests.integration.node.dns_client import resolve_addresses
from tests.support.waiting import wait_until

_WARM_UP_S = 1.0
_POWER_CUT_S = 6.0
_AWAY_S = 25.0  # long enough for the node to be marked as down
_AFTER_S = 5.0
_TIMEOUT_S = 10.0
_PATHS = ("/", "/", "/?delay_ms=300", "/?delay_ms=300")


@dataclass
class _Results:
    durations_s: list[float] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)


def measure_power_cut(cluster: BenchCluster, report: Report) -> None:
    """Cut off the last node, while the client's node has its daemon, and while it has none."""
    _, host, victim = cluster.hosts
    for name, has_daemon in (("power cut", True), ("power cut, no daemon", False)):
        with _client_of_web(cluster, host) as namespace, ExitStack() as repairs:
            with _requests_by_name(namespace) as results:
                if not has_daemon:
                    host.crash()
                    repairs.callback(host.start)
                victim.network.unplug(victim.number)
                repairs.callback(victim.network.plug, victim.number)
                time.sleep(_POWER_CUT_S)
            _add_results(report, name, results)


def measure_daemon_away(cluster: BenchCluster, report: Report) -> None:
    """Take the daemon of the client's node away in three ways, and bring it back."""
    host = cluster.hosts[1]
    faults: dict[str, tuple[Callable[[], None], Callable[[], None]]] = {
        "daemon killed": (host.crash, host.start),
        "daemon frozen": (host.freeze, host.thaw),
        "daemon stopped": (host.stop, host.start),
    }
    for name, (fault, repair) in faults.items():
        with _client_of_web(cluster, host) as namespace:
            with _requests_by_name(namespace) as results:
                fault()
                time.sleep(_AWAY_S)
                repair()
                time.sleep(_AFTER_S)
            _add_results(report, name, results)


def _add_results(report: Report, name: str, results: _Results) -> None:
    unit = f"of {len(results.durations_s)}"
    report.add(f"{name}: failed requests", len(results.failures), unit, 0, least=False)
    report.add_info(f"{name}: longest request", max(results.durations_s), "s")
    for failure in sorted(set(results.failures)):
        print(f"  {failure}")


@contextmanager
def _client_of_web(cluster: BenchCluster, host: Host) -> Iterator[Path]:
    """Run a task of `web` on each node; yield the namespace of a container on this host."""

    def are_nodes_ready() -> bool:
        return all(node["Status"]["State"] == "ready" for node in cluster.manager.get("/nodes"))

    cluster.manager.docker("network", "create", "-d", "overlay", "--attachable", "shop")
    count = len(cluster.hosts)
    cluster.create(
        "web", f"--replicas={count}", "--network=shop", "--label=skep.http.port=80", "web:1"
    )
    cluster.running("web", count)
    host.docker("run", "-d", "--name=client", "--network=shop", "web:1", "sleep", "100000")
    namespace = container_netns(host, "client")
    wait_until(lambda: len(resolve_addresses(str(namespace), "tasks.web")) == count, "all tasks")
    wait_until_routed(namespace, resolve_addresses(str(namespace), "web")[0], 80, "1")
    yield namespace
    wait_until(are_nodes_ready, "all nodes to be ready", 60)
    host.docker("rm", "-f", "client")
    cluster.remove("web")
    cluster.manager.docker("network", "rm", "shop")


@contextmanager
def _requests_by_name(namespace: Path) -> Iterator[_Results]:
    """Send quick and slow requests: on kept connections, and on new ones after a lookup."""
    results, stop = _Results(), threading.Event()

    def connect() -> Connection:
        return Connection(namespace, resolve_addresses(str(namespace), "web")[0], 80, _TIMEOUT_S)

    def send(path: str, *, keeps_connection: bool) -> None:
        with closing(connect()) as kept:
            while not stop.wait(0.02):
                start_s = time.monotonic()
                try:
                    with ExitStack() as stack:
                        used = kept if keeps_connection else stack.enter_context(closing(connect()))
                        if (status := used.get(path).status) != 200:
                            results.failures.append(f"status {status}")
                except (IndexError, struct.error):
                    results.failures.append("the name was not resolved")
                except (OSError, http.client.HTTPException) as error:
                    results.failures.append(repr(error))
                results.durations_s.append(time.monotonic() - start_s)

    with ThreadPoolExecutor(len(_PATHS)) as pool:
        senders = [
            pool.submit(send, path, keeps_connection=index % 2 == 0)
            for index, path in enumerate(_PATHS)
        ]
        try:
            time.sleep(_WARM_UP_S)
            yield results
        finally:
            stop.set()
        for sender in senders:
            sender.result()
