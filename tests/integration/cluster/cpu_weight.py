"""Give a cluster's containers more of the machine's CPU time."""

from __future__ import annotations

from pathlib import Path

from tests.integration.cluster.hosts import Cluster

_V1_ROOT = Path("/sys/fs/cgroup/cpu")
CPU_CGROUP_ROOT = _V1_ROOT if _V1_ROOT.is_dir() else _V1_ROOT.parent
_PROCESS_WEIGHTS = {"cpu.shares": 1024, "cpu.weight": 100}  # cgroup v1, v2
_MAX_WEIGHTS = {"cpu.shares": 262_144, "cpu.weight": 10_000}


def prioritize_containers(hosts: Cluster) -> None:
    """Give the maximum CPU weight to the parent cgroup of these hosts' containers.

    By default that cgroup weighs as much as one other process. On a busy machine its servers then
    accept too slowly, the listen backlog (nine connections in busybox) overflows, and the kernel
    drops new connections. A test would mistake that for packet loss.
    """
    _write_weight(hosts, _MAX_WEIGHTS)


def weigh_containers(hosts: Cluster, processes_per_host: int) -> None:
    """Let each host's containers together weigh as much as this many other processes."""
    processes = processes_per_host * len(hosts)
    _write_weight(hosts, {name: processes * weight for name, weight in _PROCESS_WEIGHTS.items()})


def _write_weight(hosts: Cluster, weights: dict[str, int]) -> None:
    cgroup = CPU_CGROUP_ROOT / f"skep-{hosts[0].name}"
    cgroup.mkdir(exist_ok=True)  # the hosts may not have run a container yet
    for name, weight in weights.items():
        if (cgroup / name).exists():
            (cgroup / name).write_text(str(weight))
