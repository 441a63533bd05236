"""`make bench-rollouts`: Skep's canary and blue-green rollouts, on hosts in namespaces."""

from __future__ import annotations

import argparse
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from bench.harness.network_cluster import CLIENT, HEALTH, SERVER, WEB, BenchCluster, bench_cluster
from bench.managers.store import Report
from skep.client.connection.api_client import connect_socket
from tests.integration.cluster.steady_client import RequestStats, steady_load
from tests.integration.node.dns_client import resolve_addresses
from tests.integration.node.overlay_harness import in_namespace
from tests.support.waiting import wait_until

CASES = ("share", "force", "steady")
_SHARES = (1, 5, 50)
_PORT = 8080
_PAUSE_S = 0.002
_DWELL_S = 1.0
"""The minimum time in each state before the next change."""
_TIMEOUT_S = 180
_LIMIT_MS = 500.0


def measure_share(cluster: BenchCluster, report: Report, connections: int) -> None:
    """Measure the share of connections that one canary gets next to 20 old tasks."""
    steps = ",".join(f"{share}:pause" for share in _SHARES)
    _set_up(cluster, 20, "strategy=canary", "replicas=1", f"steps={steps}")
    namespace, vip = _client(cluster)
    old = _hostnames(cluster.running("web", 20))
    for number, percent in enumerate(_SHARES):
        if number:
            _control_rollout(cluster, "promote")
        else:
            _update(cluster, "canary")
        _wait_for_state(cluster, "paused", percent)
        # Skip the first connections: this node may receive the new share slightly later.
        count = connections + connections // 20
        responses = in_namespace(
            namespace, lambda number=count: [_get_hostname(vip) for _ in range(number)]
        )  # type: ignore[misc] # bound
        actual = (
            100 * sum(hostname not in old for hostname in responses[-connections:]) / connections
        )
        report.add(f"share of {percent} %, off by", abs(actual - percent), "points", 1, least=False)
    _tear_down(cluster)


def measure_propagation(cluster: BenchCluster, report: Report, rounds: int) -> None:
    """Measure how long the wrong version still responds after a switch and after an abort."""
    _set_up(cluster, 3, "strategy=blue-green", "steps=0:pause,100")
    cluster.create("looker", "--mode", "global", "--network", "rolled", "--stop-grace-period", "0s",
               "--entrypoint", "sleep", WEB, "100000")  # fmt: skip
    namespaces = [cluster.sandbox(task) for task in cluster.running("looker", len(cluster.hosts))]
    for namespace in namespaces:
        wait_until(lambda at=namespace: bool(resolve_addresses(str(at), "web")), "the name")  # type: ignore[misc] # bound
    (vip,) = resolve_addresses(str(namespaces[0]), "web")
    old = _hostnames(cluster.running("web", 3))
    times_ms: dict[str, list[float]] = {"switch": [], "abort": []}
    for number in range(rounds):
        _update(cluster, f"round-{number}")
        _wait_for_state(cluster, "paused", 0)
        for name, action, is_new in (
            ("switch", "promote", lambda hostname: hostname not in old),
            ("abort", "abort", lambda hostname: hostname in old),
        ):
            times_ms[name].append(
                _propagation_ms(namespaces, vip, partial(_control_rollout, cluster, action), is_new)
            )
        cluster.running("web", 3)
    for name, samples in times_ms.items():
        report.add(f"{name} in force on all nodes, longest", max(samples), "ms", _LIMIT_MS,
                   least=False)  # fmt: skip
        print(f"  median of {rounds}: {sorted(samples)[rounds // 2]:.0f} ms, "
              f"load {os.getloadavg()[0]:.1f}")  # fmt: skip
    _tear_down(cluster, "looker")


def measure_availability(cluster: BenchCluster, report: Report, rate: float) -> None:
    """Send requests through the VIP and the routing mesh during rollouts and aborts."""
    _set_up(cluster, 3, "strategy=canary", "steps=34:pause,100")
    namespace, vip = _client(cluster)
    mesh = cluster.hosts[1].address
    external = cluster.external_namespace()
    wait_until(lambda: bool(in_namespace(external, lambda: _get_hostname(mesh, _PORT))), "the mesh")
    phases: list[tuple[float, str]] = []

    def phase(name: str) -> None:
        time.sleep(_DWELL_S)
        phases.append((time.monotonic(), name))

    with (
        steady_load(namespace, vip, 80, rate) as inside,
        steady_load(external, mesh, _PORT, rate) as outside,
    ):
        phase("canary")
        _update(cluster, "two")
        _wait_for_state(cluster, "paused", 34)
        phase("abort")
        _control_rollout(cluster, "abort")
        _wait_for_single_version(cluster)
        phase("canary again")
        _update(cluster, "three")
        _wait_for_state(cluster, "paused", 34)
        phase("promotion")
        _control_rollout(cluster, "promote")
        _wait_for_state(cluster, "baking", 100)
        phase("end of the old tasks")
        _control_rollout(cluster, "complete")
        _wait_for_single_version(cluster)
        phase("blue-green set")
        _update(cluster, "four", "strategy=blue-green", "steps=0:pause,100")
        _wait_for_state(cluster, "paused", 0)
        phase("switch")
        _control_rollout(cluster, "promote")
        _wait_for_state(cluster, "baking", 100)
        phase("return")
        _control_rollout(cluster, "abort")
        _wait_for_single_version(cluster)
        phase("at rest")
    for name, stats in (("virtual address", inside), ("mesh", outside)):
        _report_losses(report, name, stats, phases)
    _tear_down(cluster)


def _set_up(cluster: BenchCluster, replicas: int, *labels: str) -> None:
    cluster.manager.docker("network", "create", "-d", "overlay", "rolled")
    args = [arg for label in labels for arg in ("--label", f"skep.rollout.{label}")]
    cluster.create("web", "--replicas", str(replicas), "--network", "rolled", "-p", f"{_PORT}:80",
               "--stop-signal", "SIGQUIT", *HEALTH, *args, *SERVER)  # fmt: skip
    cluster.create("client", "--network", "rolled", *CLIENT)
    cluster.running("web", replicas)


def _tear_down(cluster: BenchCluster, *others: str) -> None:
    cluster.remove("web", "client", *others)
    cluster.manager.docker("network", "rm", "rolled")


def _client(cluster: BenchCluster) -> tuple[Path, str]:
    """Return the client's network namespace and the service's VIP."""
    namespace = cluster.sandbox(cluster.running("client", 1)[0])
    wait_until(lambda: bool(resolve_addresses(str(namespace), "web")), "the service's name")
    return namespace, resolve_addresses(str(namespace), "web")[0]


def _update(cluster: BenchCluster, version: str, *labels: str) -> None:
    args = [arg for label in labels for arg in ("--label-add", f"skep.rollout.{label}")]
    cluster.manager.docker("service", "update", "-d", "--no-resolve-image", *args,
                       "--env-add", f"VERSION={version}", "web")  # fmt: skip


def _control_rollout(cluster: BenchCluster, action: str) -> None:
    with connect_socket(cluster.manager.socket).open(
        "POST", f"/services/web/rollout/{action}"
    ) as response:
        response.read()


def _wait_for_state(cluster: BenchCluster, state: str, percent: int) -> None:
    def has_state() -> bool:
        with connect_socket(cluster.manager.socket).open(
            "GET", "/services/web/rollout"
        ) as response:
            status = msgspec.json.decode(response.read())
        assert status["State"] != "aborted", status["Message"]
        return bool(status["State"] == state and status["Share"] == percent)

    wait_until(has_state, f"{state} at {percent} %", _TIMEOUT_S)


def _wait_for_single_version(cluster: BenchCluster) -> None:
    """Wait until only one version's containers remain."""
    args = ("ps", "-q", "-f", "label=com.docker.swarm.service.name=web")

    def has_three_containers() -> bool:
        return sum(len(host.docker(*args).stdout.split()) for host in cluster.hosts) == 3

    wait_until(has_three_containers, "the containers of one side", _TIMEOUT_S)


def _hostnames(tasks: list[dict[str, Any]]) -> set[str]:
    return {task["Status"]["ContainerStatus"]["ContainerID"][:12] for task in tasks}


def _get_hostname(address: str, port: int = 80) -> str:
    """Return the hostname of the container that responds, or "" on failure."""
    with suppress(OSError, IndexError), socket.create_connection((address, port), 5) as connection:
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        return connection.makefile().read().split()[-1]
    return ""


def _propagation_ms(
    namespaces: list[Path], address: str, change: Callable[[], None], is_new: Callable[[str], bool]
) -> float:
    """Return the time from requesting a change until it is in effect on all nodes."""
    with _polling(namespaces, address, is_new) as last_s:
        start_s = time.monotonic()
        change()
        wait_until(lambda: all(time.monotonic() - at_s > 1 for at_s in last_s), "the change", 60)
    return max(max(last_s) - start_s, 0.0) * 1e3


@contextmanager
def _polling(
    namespaces: list[Path], address: str, is_new: Callable[[str], bool]
) -> Iterator[list[float]]:
    """Poll from every namespace; yield the time of each one's last outdated or failed response."""
    last_s = [time.monotonic()] * len(namespaces)
    stop = threading.Event()

    def poll(number: int) -> None:
        while not stop.wait(_PAUSE_S):
            sent_s = time.monotonic()
            hostname = _get_hostname(address)
            if not hostname or not is_new(hostname):
                last_s[number] = sent_s

    threads = [
        threading.Thread(target=in_namespace, args=(namespace, partial(poll, number)))
        for number, namespace in enumerate(namespaces)
    ]
    for thread in threads:
        thread.start()
    try:
        yield last_s
    finally:
        stop.set()
        for thread in threads:
            thread.join(60)


def _report_losses(
    report: Report, name: str, stats: RequestStats, phases: list[tuple[float, str]]
) -> None:
    report.add(f"requests lost, {name}", len(stats.lost), "", 0, least=False)
    print(f"  of {stats.sent}, the longest {stats.worst_s:.2f} s, load {os.getloadavg()[0]:.1f}")
    for loss in stats.lost[:20]:
        phase_names = [phase for at_s, phase in phases if at_s <= loss.at_s]
        print(f"  lost in {phase_names[-1] if phase_names else 'the beginning'}: {loss.why}, "
              f"after {loss.took_s:.2f} s")  # fmt: skip


def main() -> int:
    """Measure; 1 when a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.deploys.rollouts", description=__doc__)
    parser.add_argument("--only", default="", help=f"one of {', '.join(CASES)}")
    parser.add_argument("--connections", type=int, default=10_000, help="for each share")
    parser.add_argument("--rounds", type=int, default=5, help="of a switch and its abort")
    parser.add_argument("--rate", type=float, default=500.0, help="requests/s of steady clients")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("bench needs root")
    # Exit through the context managers, so that the hosts are removed.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    report = Report()
    with bench_cluster(3) as cluster:
        if options.only in "share":
            measure_share(cluster, report, options.connections)
        if options.only in "force":
            measure_propagation(cluster, report, options.rounds)
        if options.only in "steady":
            measure_availability(cluster, report, options.rate)
    return int(report.missed > 0)


if __name__ == "__main__":
    sys.exit(main())
