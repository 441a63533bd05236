"""Measure how soon a published port answers again after `nft flush ruleset`."""

from __future__ import annotations

import os
import socket
import statistics
import time

from bench.harness.network_cluster import WEB, BenchCluster
from bench.managers.store import Report
from engine.keeper.core.history import CONTESTED_STREAK
from engine.networks.adapters.nft_context import run_in_current_namespace
from tests.integration.cluster.gateway import host_netns
from tests.integration.node.overlay_harness import in_namespace

# With more, the daemon would take the benchmark for a program that fights it, and slow down.
_ROUNDS = CONTESTED_STREAK - 1
_PORT = 8088
_LIMIT_MS = 1000.0
_PAUSE_S = 0.002


def measure_flush(cluster: BenchCluster, report: Report) -> None:
    """Repeatedly flush the ruleset of a task's node, and poll its port from outside."""
    cluster.create("flushed", "-p", f"{_PORT}:80", "--stop-grace-period", "0s", WEB)
    host = cluster.host_of(cluster.running("flushed", 1)[0])
    outside = cluster.external_namespace()
    samples_ms = []
    for _ in range(_ROUNDS):
        in_namespace(outside, lambda: _wait_for_answer(host.address))
        time.sleep(0.5)
        start_s = time.perf_counter()
        in_namespace(host_netns(host), lambda: run_in_current_namespace("flush ruleset"))
        end_s = in_namespace(outside, lambda: _wait_for_answer(host.address))
        samples_ms.append((end_s - start_s) * 1e3)
    name = "published port after a flush, longest"
    report.add(name, max(samples_ms), "ms", _LIMIT_MS, least=False)
    median_ms, load = statistics.median(samples_ms), os.getloadavg()[0]
    print(f"  of {_ROUNDS}: median {median_ms:.0f} ms, load {load:.1f}")
    cluster.remove("flushed")


def _wait_for_answer(address: str) -> float:
    """Return the time of the first answer."""
    deadline_s = time.perf_counter() + 20
    while time.perf_counter() < deadline_s:
        try:
            with socket.create_connection((address, _PORT), 0.1) as connection:
                connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
                if connection.recv(100).startswith(b"HTTP/1.1 200"):
                    return time.perf_counter()
        except OSError:
            time.sleep(_PAUSE_S)
    raise AssertionError("the published port does not answer")
