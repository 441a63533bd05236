"""Compare load-balanced requests with direct ones, and the overlay with a plain VXLAN tunnel."""

from __future__ import annotations

import json
import os
import resource
import statistics
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeAlias

from bench.harness.network_cluster import CLIENT, SERVER, BenchCluster
from bench.managers.store import Report
from bench.networks.baseline import bare_forwarding, bare_tunnel
from tests.integration.cluster.lan import run
from tests.integration.node.dns_client import resolve_addresses
from tests.support.waiting import wait_until

_ROUNDS = 7
_SECONDS = 1
_PORT = 8090
_MIN_PERCENT = 90.0
_MIN_MESH_PERCENT = 75.0
# Other load on the machine would skew one side of a comparison.
_HIGH_PRIORITY = ("nice", "-n", "-15")

Measurement: TypeAlias = Callable[[], tuple[float, float]]
"""Returns a rate, and the CPU time per unit of that rate."""


def measure_speed(cluster: BenchCluster, report: Report) -> None:
    """Run the comparisons with a client on the first node and a server on the second."""
    first, second, third = cluster.hosts
    cluster.manager.docker("network", "create", "-d", "overlay", "speed")
    cluster.create(
        "fast", "--network", "speed", "-p", f"{_PORT}:80", "--stop-grace-period", "1s",
        "--constraint", f"node.hostname=={second.hostname}", *SERVER,
    )  # fmt: skip
    cluster.create(
        "asker", "--network", "speed", "--constraint", f"node.hostname=={first.hostname}",
        "--stop-grace-period", "0s", *CLIENT,
    )  # fmt: skip
    task = cluster.running("fast", 1)[0]
    client = cluster.sandbox(cluster.running("asker", 1)[0])
    wait_until(lambda: bool(resolve_addresses(str(client), "tasks.fast")), "the names")
    (task_ip,), (vip,) = (resolve_addresses(str(client), name) for name in ("tasks.fast", "fast"))
    outside = cluster.external_namespace()

    servers = _children(task["Status"]["ContainerStatus"]["PID"])

    def requests(namespace: Path, url: str) -> Measurement:
        return lambda: _wrk(namespace, url, servers)

    direct = requests(client, f"http://{task_ip}/")
    at_task = requests(outside, f"http://{second.address}:{_PORT}/")
    elsewhere = requests(outside, f"http://{third.address}:{_PORT}/")
    compare(report, "virtual address: requests", requests(client, f"http://{vip}/"), direct)
    compare(report, "mesh, node with the task: requests", at_task, direct)
    compare(report, "mesh, node without a task, over that", elsewhere, at_task, _MIN_MESH_PERCENT)
    with bare_forwarding(third, second, cluster.sandbox(task)) as bare:
        compare(report, "shortest way by hand, over that", requests(outside, bare), at_task, None)
    with bare_tunnel(first, second) as (near, far, far_address):
        compare(
            report,
            "throughput beside a bare VXLAN",
            lambda: run_iperf(client, cluster.sandbox(task), task_ip),
            lambda: run_iperf(near, far, far_address),
        )
    cluster.remove("fast", "asker")
    cluster.manager.docker("network", "rm", "speed")


def compare(
    report: Report,
    name: str,
    subject: Measurement,
    baseline: Measurement,
    min_percent: float | None = _MIN_PERCENT,
) -> list[float]:
    """Run both measurements in alternating order; report the median ratio.

    Returns the least CPU time of each.
    """
    subject(), baseline()
    ratios: list[float] = []
    rates: list[tuple[float, float]] = []
    costs: list[tuple[float, float]] = []
    for number in range(_ROUNDS):
        measurements = [subject, baseline] if number % 2 == 0 else [baseline, subject]
        results = [measure() for measure in measurements]
        actual, base = results if number % 2 == 0 else reversed(results)
        ratios.append(actual[0] / base[0])
        rates.append((actual[0], base[0]))
        costs.append((actual[1], base[1]))
    percent = 100 * statistics.median(ratios)
    if min_percent is not None:
        report.add(name, percent, "%", min_percent, least=True)
    else:
        report.add_info(name, percent, "%")
    medians = [statistics.median(column) for column in zip(*rates, strict=True)]
    min_costs = [min(column) for column in zip(*costs, strict=True)]
    print(f"  medians {medians[0]:,.0f} and {medians[1]:,.0f}; ratios {min(ratios):.2f} to "
          f"{max(ratios):.2f}; by CPU time {100 * min_costs[1] / min_costs[0]:.0f} %; "
          f"load {os.getloadavg()[0]:.1f}")  # fmt: skip
    return min_costs


def _enter_command(namespace: Path) -> list[str]:
    return [*_HIGH_PRIORITY, "nsenter", f"--net={namespace}"]


def _wrk(namespace: Path, url: str, servers: list[int]) -> tuple[float, float]:
    """Return requests per second, and CPU seconds per request."""
    start_s = _cpu_s(servers)
    args = [*_enter_command(namespace), "wrk", "-t", "1", "-c", "16", "-d", f"{_SECONDS}s", url]
    lines = run(*args).splitlines()
    assert not any("Socket errors" in line or "Non-2xx" in line for line in lines), lines
    spent_s = _cpu_s(servers) - start_s
    rate = float(next(line for line in lines if line.startswith("Requests/sec")).split()[1])
    return rate, spent_s / (rate * _SECONDS)


def _cpu_s(servers: list[int]) -> float:
    """Return the CPU time so far of reaped child processes and of the servers."""
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    stats = [Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in servers]
    ticks = sum(int(stat[11]) + int(stat[12]) for stat in stats)
    return commands.ru_utime + commands.ru_stime + ticks / os.sysconf("SC_CLK_TCK")


def _children(pid: int) -> list[int]:
    """Return the PIDs of a process's children: nginx's workers."""
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def run_iperf(
    near: Path, far: Path, address: str, port: int = 5201, duration_s: int = _SECONDS
) -> tuple[float, float]:
    """Return Mbit/s, and the CPU utilization per Mbit/s."""
    server = subprocess.Popen(
        [*_enter_command(far), "iperf3", "-s", "-1", "-p", str(port)],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    try:
        for _ in range(100):
            args = [*_enter_command(near), "iperf3", "-c", address, "-p", str(port)]
            args += ["-t", str(duration_s), "-J"]
            result = subprocess.run(args, capture_output=True, text=True, check=False)
            # Retry until the server listens. Some versions exit with 0 if they cannot connect.
            end = json.loads(result.stdout)["end"]
            if received := end.get("sum_received"):
                rate = float(received["bits_per_second"]) / 1e6
                usage = end["cpu_utilization_percent"]
                return rate, (usage["host_total"] + usage["remote_total"]) / rate
            time.sleep(0.05)
        raise AssertionError(result.stdout)
    finally:
        server.terminate()
        server.wait()
