"""The CPU time and the writes of managers that run no service."""

from __future__ import annotations

import os
import time
from contextlib import suppress
from functools import partial
from pathlib import Path

from bench.peers.orchestrator import HOSTS, Product
from bench.swarm.measure import Case, Metric
from tests.integration.cluster.hosts import Cluster

_WARM_UP_S, _DURATION_S = 30.0, 90.0
_DAY_S = 86400


def measure_idle(managers: int, product: Product) -> tuple[float, float]:
    """Return a manager's share of a core in percent, and the megabytes that it writes in a day."""
    with product.create(managers) as cluster:
        cluster.start(managers)
        cluster.wait_for_nodes()
        time.sleep(_WARM_UP_S)
        cpu_before_s, bytes_before = _read_usage(cluster.hosts)
        time.sleep(_DURATION_S)
        cpu_s, written_bytes = _read_usage(cluster.hosts)
    host_s = managers * _DURATION_S
    bytes_per_s = (written_bytes - bytes_before) / host_s
    return 100 * (cpu_s - cpu_before_s) / host_s, bytes_per_s * _DAY_S / 1e6


def _read_usage(hosts: Cluster) -> tuple[float, int]:
    """Return the CPU seconds and written bytes of the hosts' processes and their ended children."""
    ticks = written_bytes = 0
    for pid in (pid for host in hosts for pid in host.network.processes(host.number)):
        with suppress(FileNotFoundError, ProcessLookupError):  # a short command has ended
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            lines = Path(f"/proc/{pid}/io").read_text().splitlines()
            ticks += sum(map(int, fields[11:15]))  # utime, stime, cutime and cstime
            written_bytes += int(dict(line.split(": ") for line in lines)["write_bytes"])
    return ticks / os.sysconf("SC_CLK_TCK"), written_bytes


def _build_case(name: str, subject: str, managers: int) -> Case[Product]:
    metrics = Metric(f"idle CPU, {subject}", "%"), Metric(f"idle writes, {subject}", "MB/d")
    return Case(name, metrics, partial(measure_idle, managers), rounds=1)


IDLE_CASES = [
    _build_case("idle-alone", "lone manager", 1),
    _build_case("idle-three", "one of three", HOSTS),
]
