"""Give a cluster's containers CPU priority over everything else on the machine."""

from __future__ import annotations

from pathlib import Path

from tests.integration.cluster.hosts import Cluster

_CGROUP_ROOT = Path("/sys/fs/cgroup")
_MAX_WEIGHTS = {"cpu.shares": "262144", "cpu.weight": "10000"}  # cgroup v1, v2


def prioritize_containers(hosts: Cluster) -> None:
    """Give the maximum CPU weight to the parent cgroup of these hosts' containers.

    By default that cgroup weighs as much as one other process. On a busy machine its servers then
    accept too slowly, the listen backlog (nine connections in busybox) overflows, and the kernel
    drops new connections. A test would mistake that for packet loss.
    """
    cgroup = f"skep-{hosts[0].name}"
    directories = [_CGROUP_ROOT / "cpu" / cgroup, _CGROUP_ROOT / cgroup]
    files = [
        (directory / name, weight)
        for directory in directories
        for name, weight in _MAX_WEIGHTS.items()
    ]
    for file, weight in files:
        if file.exists():
            file.write_text(weight)
