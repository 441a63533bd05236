"""Count lost requests while a service is scaled up, scaled down and updated."""

from __future__ import annotations

import os
import time
from collections.abc import Callable

from bench.harness.network_cluster import CLIENT, HEALTH, SERVER, BenchCluster
from bench.managers.store import Report
from tests.integration.cluster.steady_client import RequestStats, steady_load
from tests.integration.node.dns_client import resolve_addresses
from tests.support.waiting import wait_until

_RATE = 500.0
_PORT = 8080


def measure_availability(
    cluster: BenchCluster, report: Report, rate: float = _RATE, max_replicas: int = 30
) -> None:
    """Send requests continuously through the VIP and the routing mesh."""
    manager, mesh = cluster.manager, cluster.hosts[1].address
    manager.docker("network", "create", "-d", "overlay", "steady")
    cluster.create(
        "web", "--replicas", "3", "--network", "steady", "-p", f"{_PORT}:80",
        "--stop-signal", "SIGQUIT", *HEALTH, "--update-order", "start-first",
        "--update-parallelism", "2", "--update-monitor", "100ms", *SERVER,
    )  # fmt: skip
    cluster.create("client", "--network", "steady", *CLIENT)
    cluster.running("web", 3)
    namespace = cluster.sandbox(cluster.running("client", 1)[0])
    wait_until(lambda: bool(resolve_addresses(str(namespace), "web")), "the service's name")
    (vip,) = resolve_addresses(str(namespace), "web")
    phases: list[tuple[float, str]] = []

    def phase(name: str, work: Callable[[], None]) -> None:
        phases.append((time.monotonic(), name))
        work()
        print(f"  {name}: {time.monotonic() - phases[-1][0]:.1f} s", flush=True)

    with (
        steady_load(namespace, vip, 80, rate) as inside,
        steady_load(cluster.external_namespace(), mesh, _PORT, rate) as outside,
    ):
        phase(f"3 to {max_replicas}", lambda: _scale(cluster, max_replicas))
        phase(f"{max_replicas} to 3", lambda: _scale(cluster, 3))
        phase("update of 3, start first", lambda: _update(cluster))
        phase("at rest", lambda: time.sleep(1))
    for name, stats in (("virtual address", inside), ("mesh", outside)):
        _report_losses(report, name, stats, phases)
    cluster.remove("web", "client")
    manager.docker("network", "rm", "steady")


def _scale(cluster: BenchCluster, count: int) -> None:
    cluster.manager.docker("service", "scale", "-d", f"web={count}")
    cluster.running("web", count)
    wait_until(lambda: _count_containers(cluster) == count, "the containers", 120)


def _update(cluster: BenchCluster) -> None:
    old = {task["ID"] for task in cluster.running("web", 3)}
    cluster.manager.docker("service", "update", "-d", "--env-add", "ROUND=2", "web")
    wait_until(
        lambda: not old & {task["ID"] for task in cluster.running("web", 3)}, "the update", 120
    )
    wait_until(lambda: _count_containers(cluster) == 3, "the containers", 120)


def _count_containers(cluster: BenchCluster) -> int:
    args = ("ps", "-q", "-f", "label=com.docker.swarm.service.name=web")
    return sum(len(host.docker(*args).stdout.split()) for host in cluster.hosts)


def _report_losses(
    report: Report, name: str, stats: RequestStats, phases: list[tuple[float, str]]
) -> None:
    report.add(f"requests lost, {name}", len(stats.lost), "", 0, least=False)
    print(f"  of {stats.sent}, {stats.late} took over 1 s, the longest "
          f"{stats.worst_s:.2f} s; load {os.getloadavg()[0]:.1f}")  # fmt: skip
    for loss in stats.lost[:20]:
        phase_names = [phase for at_s, phase in phases if at_s <= loss.at_s]
        print(f"  lost in {phase_names[-1] if phase_names else 'the beginning'}: {loss.why}, "
              f"{loss.at_s - phases[0][0]:.2f} s, after {loss.took_s:.2f} s")  # fmt: skip
