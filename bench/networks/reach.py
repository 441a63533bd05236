"""Measure how soon a new task resolves in DNS, and is reachable through its service's VIP."""

from __future__ import annotations

import os
import socket
import threading
import time
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import Any

from bench.harness.network_cluster import HEALTH, WEB, BenchCluster
from bench.managers.store import Report
from tests.integration.node.dns_client import resolve_addresses
from tests.integration.node.overlay_harness import in_namespace
from tests.support.waiting import wait_until

_ROUNDS = 10
_LIMIT_MS = 200.0
_PAUSE_S = 0.002


def measure_reachability(cluster: BenchCluster, report: Report) -> None:
    """Repeatedly scale a service from 0 to 1, and poll for the task from all nodes."""
    cluster.manager.docker("network", "create", "-d", "overlay", "reach")
    cluster.create("looker", "--mode", "global", "--network", "reach", "--stop-grace-period", "0s",
               "--entrypoint", "sleep", WEB, "100000")  # fmt: skip
    cluster.create("new", "--replicas", "0", "--network", "reach", "--stop-grace-period", "0s",
               *HEALTH, WEB)  # fmt: skip
    namespaces = [cluster.sandbox(task) for task in cluster.running("looker", len(cluster.hosts))]
    for namespace in namespaces:
        wait_until(lambda at=namespace: bool(resolve_addresses(str(at), "new")), "the name")  # type: ignore[misc] # bound
    (vip,) = resolve_addresses(str(namespaces[0]), "new")
    by_name: list[float] = []
    by_address: list[float] = []
    for _ in range(_ROUNDS):
        probes: list[tuple[list[float], Callable[[], bool], Path]] = []
        for namespace in namespaces:
            probes += [
                (
                    by_name,
                    lambda at=namespace: bool(resolve_addresses(str(at), "tasks.new")),
                    namespace,
                ),  # type: ignore[misc] # bound
                (
                    by_address,
                    lambda at=namespace: in_namespace(at, lambda: _is_serving(vip)),
                    namespace,
                ),  # type: ignore[misc] # bound
            ]
        succeeded_at_s: list[float] = [0.0] * len(probes)
        threads = [
            threading.Thread(target=_poll, args=(probe[1], succeeded_at_s, number))
            for number, probe in enumerate(probes)
        ]
        for thread in threads:
            thread.start()
        cluster.manager.docker("service", "scale", "-d", "new=1")
        for thread in threads:
            thread.join(60)
        healthy_s = _healthy_at_s(cluster, cluster.running("new", 1)[0])
        for (samples, _, _), at_s in zip(probes, succeeded_at_s, strict=True):
            samples.append((at_s - healthy_s) * 1e3)
        cluster.manager.docker("service", "scale", "-d", "new=0")
        wait_until(
            lambda: not any(_is_serving_from(sandbox, vip) for sandbox in namespaces),
            "the task to stop",
            60,
        )
    for name, samples in (("by name", by_name), ("by address", by_address)):
        samples.sort()
        report.add(f"new task reached {name}, longest", samples[-1], "ms", _LIMIT_MS, least=False)
        print(f"  of {len(samples)} on {len(namespaces)} nodes: "
              f"median {samples[len(samples) // 2]:.0f}, "
              f"90 % within {samples[int(len(samples) * 0.9)]:.0f} ms, "
              f"load {os.getloadavg()[0]:.1f}")  # fmt: skip
    cluster.remove("new", "looker")
    cluster.manager.docker("network", "rm", "reach")


def _poll(probe: Callable[[], bool], succeeded_at_s: list[float], number: int) -> None:
    deadline_s = time.time() + 60
    while not probe() and time.time() < deadline_s:
        time.sleep(_PAUSE_S)
    succeeded_at_s[number] = time.time()


def _is_serving(address: str) -> bool:
    try:
        with socket.create_connection((address, 80), 5) as connection:
            connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
            return connection.recv(100).startswith(b"HTTP/1.1 200")
    except OSError:
        return False


def _is_serving_from(namespace: Path, address: str) -> bool:
    return in_namespace(namespace, lambda: _is_serving(address))


def _healthy_at_s(cluster: BenchCluster, task: dict[str, Any]) -> float:
    """Return the end time of the task's first successful health check."""
    host = cluster.host_of(task)
    container = host.get(f"/containers/{task['Status']['ContainerStatus']['ContainerID']}/json")
    successes = [
        result for result in container["State"]["Health"]["Log"] if result["ExitCode"] == 0
    ]
    return datetime.fromisoformat(successes[0]["End"]).timestamp()
