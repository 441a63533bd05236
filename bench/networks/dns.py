"""Measure the latency of a container's embedded DNS server, with many services on its network."""

from __future__ import annotations

import os
import random
import socket
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from bench.harness.api import Connection
from bench.harness.network_cluster import CLIENT, WEB, BenchCluster
from bench.managers.store import Report
from tests.integration.node.dns_client import RESOLVER, build_query, resolve_addresses
from tests.integration.node.overlay_harness import in_namespace
from tests.support.waiting import wait_until

_SERVICES = 500
_RATE = 400.0
_QUERIES = 2000
_P99_MS = 2.0
_HIGH_PRIORITY = -15
_ECHO = """
import socket, sys
served = socket.socket(fileno=int(sys.argv[1]))
while True:
    served.sendto(*served.recvfrom(512))
"""


def measure_dns(cluster: BenchCluster, report: Report) -> None:
    """Query service names at a steady rate; every service has its own VIP."""
    cluster.manager.docker(
        "network", "create", "-d", "overlay", "--subnet", "10.77.0.0/20", "names"
    )
    api = Connection(str(cluster.manager.socket))
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda number: _create(cluster, number), range(_SERVICES)))
    cluster.create("asker", "--network", "names", "--stop-grace-period", "0s", *CLIENT)
    task = cluster.running("asker", 1)[0]
    namespace, resolver = cluster.sandbox(task), cluster.host_of(task).process
    assert resolver is not None
    last = f"svc{_SERVICES - 1}"
    wait_until(lambda: bool(resolve_addresses(str(namespace), last)), "the names", 60)
    # Raise the priority, so that waiting for a CPU does not count as latency.
    os.setpriority(os.PRIO_PROCESS, resolver.pid, _HIGH_PRIORITY)
    times_ms, bare_ms = _run_queries(namespace)
    p99 = int(_QUERIES * 0.99)
    report.add("names, 99th percentile", times_ms[p99], "ms", _P99_MS, least=False)
    print(f"  {_RATE:.0f}/s, {_SERVICES} services; median {statistics.median(times_ms):.2f} ms, "
          f"longest {times_ms[-1]:.1f} ms; a bare echo {statistics.median(bare_ms):.2f}, 99th "
          f"percentile {bare_ms[p99]:.1f} ms; load {os.getloadavg()[0]:.1f}")  # fmt: skip
    for service in api.call("GET", "/services"):
        api.call("DELETE", f"/services/{service['ID']}")
    wait_until(lambda: not cluster.manager.docker("network", "rm", "names", check=False).returncode,
               "the network to be free", 60)  # fmt: skip


def _create(cluster: BenchCluster, number: int) -> None:
    spec = {
        "Name": f"svc{number}",
        "TaskTemplate": {"ContainerSpec": {"Image": WEB}, "Networks": [{"Target": "names"}]},
        "Mode": {"Replicated": {"Replicas": 0}},
    }
    Connection(str(cluster.manager.socket)).call("POST", "/services/create", spec)


def _run_queries(namespace: Path) -> tuple[list[float], list[float]]:
    """Return the sorted latencies in ms of the DNS queries, and of a baseline UDP echo."""
    rng = random.Random(7)

    def work() -> tuple[list[float], list[float]]:
        os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), _HIGH_PRIORITY)
        dns_ms: list[float] = []
        echo_ms: list[float] = []
        with (
            _udp_client(RESOLVER) as client,
            _echo_server() as echo,
            _udp_client(echo) as echo_client,
        ):
            start_s = time.perf_counter()
            for number in range(_QUERIES):
                packet = build_query(f"svc{rng.randrange(_SERVICES)}")
                time.sleep(max(0.0, start_s + number / _RATE - time.perf_counter()))
                response = _time_query(client, packet, dns_ms)
                assert response[7] == 1, "no address"
                _time_query(echo_client, packet, echo_ms)
        return sorted(dns_ms), sorted(echo_ms)

    return in_namespace(namespace, work)


def _udp_client(address: tuple[str, int]) -> socket.socket:
    client = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    client.settimeout(5)
    client.connect(address)
    return client


def _time_query(client: socket.socket, packet: bytes, times_ms: list[float]) -> bytes:
    sent_s = time.perf_counter()
    client.send(packet)
    response = client.recv(512)
    times_ms.append((time.perf_counter() - sent_s) * 1e3)
    return response


@contextmanager
def _echo_server() -> Iterator[tuple[str, int]]:
    """Yield the address of a UDP echo server, which shows this machine's base latency."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 0))
        command = [sys.executable, "-c", _ECHO, str(server.fileno())]
        with subprocess.Popen(command, pass_fds=[server.fileno()]) as process:
            try:
                os.setpriority(os.PRIO_PROCESS, process.pid, _HIGH_PRIORITY)
                yield server.getsockname()
            finally:
                process.kill()
