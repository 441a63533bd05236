"""`docker stats` of real containers, compared with the kernel's files."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from docker.errors import NotFound

from tests.integration.node.node import Node

SLEEPER = ("busybox", "sleep", "1000")


def stats_of(daemon: Node, ref: str) -> dict[str, Any]:
    """Return one stats sample."""
    client = daemon.api()
    try:
        stats = client.containers.get(ref).stats(stream=False)
    finally:
        client.close()
    assert isinstance(stats, dict)
    return stats


def test_stats_agree_with_the_kernel(daemon: Node) -> None:
    """The response has limits, pids, networks, and the CPU times of two samples."""
    daemon.docker("run", "-d", "--name", "some", "-m", "32m", "--pids-limit", "20", *SLEEPER)

    stats = stats_of(daemon, "some")

    assert stats["name"] == "/some"
    assert stats["memory_stats"]["limit"] == 32 << 20
    assert 0 < stats["memory_stats"]["usage"] < 32 << 20
    assert (stats["pids_stats"]["current"], stats["pids_stats"]["limit"]) == (1, 20)
    assert set(stats["networks"]) == {"eth0"}
    before, after = stats["precpu_stats"], stats["cpu_stats"]
    assert 0 < before["cpu_usage"]["total_usage"] <= after["cpu_usage"]["total_usage"]
    assert 0 < before["system_cpu_usage"] < after["system_cpu_usage"]
    lines = Path("/proc/stat").read_text().splitlines()
    assert after["online_cpus"] == sum(line.startswith("cpu") for line in lines) - 1


def test_busy_container_shows_cpu_usage(daemon: Node) -> None:
    """The CLI computes the percentage."""
    daemon.docker("run", "-d", "--name", "busy", "busybox", "sh", "-c", "while :; do :; done")

    output = daemon.docker("stats", "--no-stream", "--format", "{{.Name}} {{.CPUPerc}}").stdout

    name, percent = output.split()
    assert name == "busy"
    assert float(percent.removesuffix("%")) > 5


def test_each_streamed_sample_includes_the_previous_one(daemon: Node) -> None:
    """The stream has one sample per second."""
    daemon.docker("run", "-d", "--name", "some", *SLEEPER)
    client = daemon.api()

    stream: Iterator[Any] = iter(client.containers.get("some").stats(stream=True, decode=True))
    first, second = itertools.islice(stream, 2)
    client.close()

    assert first["precpu_stats"]["cpu_usage"]["total_usage"] == 0
    assert second["preread"] == first["read"]
    assert second["precpu_stats"] == first["cpu_stats"]


def test_stopped_container_has_empty_stats(daemon: Node) -> None:
    """Docker also returns an empty sample instead of an error."""
    daemon.docker("create", "--name", "idle", "busybox")

    stats = stats_of(daemon, "idle")

    assert stats["memory_stats"] == stats["pids_stats"] == {}
    assert stats["cpu_stats"]["cpu_usage"]["total_usage"] == 0
    assert stats["read"] == "0001-01-01T00:00:00Z"


def test_unknown_container_gets_404(daemon: Node) -> None:
    client = daemon.api()
    with pytest.raises(NotFound):
        client.api.stats("nosuch", stream=False)
    client.close()
