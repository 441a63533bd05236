"""`make bench-autoscaling`: tenfold load on a real cluster, and an hour of simulated noise."""

from __future__ import annotations

import argparse
import logging
import os
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from math import ceil

import structlog

from bench.harness.network_cluster import WEB, BenchCluster, bench_cluster
from bench.managers.store import Report
from tests.integration.cluster.gateway import Connection, get
from tests.integration.cluster.services import running_tasks
from tests.integration.cluster.steady_client import steady_load
from tests.support.waiting import wait_until
from tests.unit.manager.autoscale.simulation import (
    ROUTE,
    Simulation,
    count_reversals,
    make_noise,
    stack_spec,
)

CASES = ("load", "noise")
_LIMIT_S = 20.0
_GROWTH = 10
_REQUESTS_PORT, _CPU_PORT = 8080, 8081
_TARGET_RATE = 10
_TARGET_CORES, _LIMIT_CORES = 0.04, 0.08
_CALIBRATION_RATE = 3
# Each request runs a shell loop, so that CPU usage is proportional to the rate.
_CPU_SERVER = r"""
mkdir -p /www/cgi-bin && cd /www/cgi-bin
printf '#!/bin/sh\ni=0; while [ $i -lt 3000 ]; do i=$((i+1)); done; echo; echo ok' >index.cgi
chmod +x index.cgi && exec busybox httpd -f -h /www
"""


def measure_requests(cluster: BenchCluster, report: Report) -> None:
    """Measure a request to a service at zero, and then the step from one task's rate to ten's."""
    labels = _label_flags(min="0", requests=f"{_TARGET_RATE}/s")
    cluster.create("web", "--replicas=0", f"-p{_REQUESTS_PORT}:80", "--label=skep.http.port=80",
                   *labels, WEB)  # fmt: skip
    client = cluster.external_namespace(), cluster.hosts[1].address, _REQUESTS_PORT
    wait_until(lambda: _accepts_connections(Connection(*client)), "the gateway", 60)
    started_s = time.monotonic()
    status = get(*client).status
    report.add_info("first request at zero", time.monotonic() - started_s, "s")
    with steady_load(*client, 0.95 * _TARGET_RATE * _GROWTH) as stats:
        elapsed_s = _time_growth(cluster, "web", ceil(0.95 * _GROWTH / 1.1))
    report.add("10 times the requests: tasks at target", elapsed_s, "s", _LIMIT_S, least=False)
    report.add("failed requests", len(stats.lost) + (status != 200), "", 0, least=False)


def measure_cpu(cluster: BenchCluster, report: Report) -> None:
    """Measure the time until the limits of the running tasks cover ten times one task's target."""
    cluster.create("busy", f"-p{_CPU_PORT}:80", f"--limit-cpu={_LIMIT_CORES}", "--stop-signal=KILL",
                   *_label_flags(cpu=str(_TARGET_CORES), paused="true"),
                   "--entrypoint=sh", WEB, "-c", _CPU_SERVER)  # fmt: skip
    client = cluster.external_namespace(), cluster.hosts[1].address, _CPU_PORT
    cluster.running("busy", 1)
    with steady_load(*client, _CALIBRATION_RATE):
        wait_until(lambda: _is_measured(cluster, "busy"), "the first sample", 60)
        cores = cluster.manager.get("/services/busy/autoscaler")["Metrics"][0]["Total"]
    cluster.manager.docker("service", "update", "-d", "--label-rm=skep.autoscale.paused", "busy")
    with steady_load(*client, _CALIBRATION_RATE * _GROWTH * _TARGET_CORES / cores):
        elapsed_s = _time_growth(cluster, "busy", ceil(_GROWTH * _TARGET_CORES / _LIMIT_CORES))
    report.add("10 times the CPU: limits cover the load", elapsed_s, "s", _LIMIT_S, least=False)


def measure_noise(report: Report, seed: int) -> None:
    """Count the changes in an hour in which the load varies by 10 % every 5 s, in virtual time."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    for metric, target, work in (("cpu", "50%", 3), ("requests", "10/s", 60)):
        simulation = Simulation()
        with closing(simulation.cluster):
            simulation.deploy(stack_spec({"max": 50, metric: target}, ROUTE, replicas=6))
            simulation.work, simulation.noise = work, make_noise(seed, deviation=0.1)
            simulation.run(3600)
        reversals = count_reversals(simulation.history)
        report.add(f"hour of noise, {metric}: changes of direction", reversals, "", 0, least=False)
        print(f"  counts: {simulation.history}")


def _label_flags(**labels: str) -> list[str]:
    return [f"--label=skep.autoscale.{key}={text}" for key, text in {"max": "12", **labels}.items()]


def _accepts_connections(connection: Connection) -> bool:
    with closing(connection), suppress(OSError):
        connection.connect()
    return bool(connection.opened)


def _is_measured(cluster: BenchCluster, name: str) -> bool:
    metrics = cluster.manager.get(f"/services/{name}/autoscaler")["Metrics"]
    return any(metric["Total"] is not None for metric in metrics)


def _time_growth(cluster: BenchCluster, name: str, count: int) -> float:
    started_s = time.monotonic()
    while len(running_tasks(cluster.manager, name)) < count:
        if time.monotonic() - started_s > 3 * _LIMIT_S:
            break
        time.sleep(0.2)
    return time.monotonic() - started_s


def main() -> int:
    """Measure; 1 when a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.deploys.autoscaling", description=__doc__)
    parser.add_argument("--only", choices=CASES)
    parser.add_argument("--seed", type=int, default=1, help="of the noise")
    options = parser.parse_args()
    report = Report()
    if options.only != "noise":
        if os.geteuid() != 0:
            sys.exit("bench needs root")
        # Exit through the context managers, so that the hosts are removed.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
        with bench_cluster(3) as cluster, ThreadPoolExecutor() as pool:
            list(
                pool.map(lambda measure: measure(cluster, report), (measure_requests, measure_cpu))
            )
    if options.only != "load":
        measure_noise(report, options.seed)
    return int(report.missed > 0)


if __name__ == "__main__":
    sys.exit(main())
