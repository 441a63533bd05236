"""Measure a swarm's CPU time through the cgroups in which it runs.

Unlike wall time, CPU time is meaningful on a busy machine.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from tests.integration.cluster.hosts import Cluster
from tests.support.waiting import wait_until

_CGROUP_ROOT = Path("/sys/fs/cgroup")


@dataclass(frozen=True)
class CpuMeter:
    """Sums the CPU time of the daemons' cgroup and the containers' cgroup."""

    daemons: Path

    def add(self, hosts: Cluster) -> None:
        """Move the hosts' daemons into the cgroup, which also counts their future children."""
        for host in hosts:
            for pid in host.network.processes(host.number):
                with suppress(ProcessLookupError):  # a short command, such as iptables
                    (self.daemons / "cgroup.procs").write_text(str(pid))

    def read_s(self, hosts: Cluster) -> float:
        """Return the CPU seconds used so far."""
        containers = self.daemons.parent / f"skep-{hosts[0].network.name}"
        return _usage_s(self.daemons) + (_usage_s(containers) if containers.exists() else 0.0)


@contextmanager
def cpu_meter() -> Iterator[CpuMeter]:
    """Yield a meter. All added processes must exit before the block ends."""
    root = _CGROUP_ROOT / "cpuacct" if (_CGROUP_ROOT / "cpuacct").is_dir() else _CGROUP_ROOT
    cgroup = root / f"bench-{secrets.token_hex(4)}"
    cgroup.mkdir()
    try:
        yield CpuMeter(cgroup)
    finally:
        wait_until(lambda: not (cgroup / "cgroup.procs").read_text(), f"{cgroup} to be empty")
        cgroup.rmdir()


def _usage_s(cgroup: Path) -> float:
    """Return a cgroup's CPU seconds, under cgroup v1 or v2."""
    if (cgroup / "cpuacct.usage").exists():
        return int((cgroup / "cpuacct.usage").read_text()) / 1e9
    lines = (cgroup / "cpu.stat").read_text().splitlines()
    return int(dict(line.split() for line in lines)["usage_usec"]) / 1e6
