"""The CPU time and the writes of managers that run no service."""

from __future__ import annotations

import time
from contextlib import suppress
from functools import partial
from pathlib import Path

from bench.harness.cpu_meter import cpu_meter
from bench.peers.orchestrator import HOSTS, Product
from bench.swarm.measure import Case, Metric
from tests.integration.cluster.hosts import Cluster

_WARM_UP_S, _DURATION_S = 30.0, 90.0
_DAY_S = 86400


def measure_idle(managers: int, product: Product) -> tuple[float, float]:
    """Return a manager's share of a core in percent, and the megabytes that it writes in a day."""
    with cpu_meter() as meter, product.create(managers) as cluster:
        cluster.start(managers)
        cluster.wait_for_nodes()
        meter.add(cluster.hosts)
        time.sleep(_WARM_UP_S)
        cpu_before_s, bytes_before = meter.read_s(cluster.hosts), _read_written_bytes(cluster.hosts)
        time.sleep(_DURATION_S)
        cpu_s, written_bytes = meter.read_s(cluster.hosts), _read_written_bytes(cluster.hosts)
    host_s = managers * _DURATION_S
    bytes_per_s = (written_bytes - bytes_before) / host_s
    return 100 * (cpu_s - cpu_before_s) / host_s, bytes_per_s * _DAY_S / 1e6


def _read_written_bytes(hosts: Cluster) -> int:
    """Return the bytes that the hosts' processes and their ended children have written."""
    written_bytes = 0
    for pid in (pid for host in hosts for pid in host.network.processes(host.number)):
        with suppress(FileNotFoundError, ProcessLookupError):  # a short command has ended
            lines = Path(f"/proc/{pid}/io").read_text().splitlines()
            written_bytes += int(dict(line.split(": ") for line in lines)["write_bytes"])
    return written_bytes


def _build_case(name: str, subject: str, managers: int) -> Case[Product]:
    metrics = Metric(f"idle CPU, {subject}", "%"), Metric(f"idle writes, {subject}", "MB/d")
    return Case(name, metrics, partial(measure_idle, managers), rounds=1)


IDLE_CASES = [
    _build_case("idle-alone", "lone manager", 1),
    _build_case("idle-three", "one of three", HOSTS),
]
