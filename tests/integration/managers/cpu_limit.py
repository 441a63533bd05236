"""Hold processes to a fraction of a core, with a cgroup of version 1 or 2."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from tests.integration.cluster.cpu_weight import CPU_CGROUP_ROOT

_PERIOD_US = 100_000


@contextmanager
def limit_cpu(pid: int, cores: float) -> Iterator[None]:
    """Limit a process's CPU time while the block runs.

    It also gets the highest weight, so that other tests do not take from that time. If its threads
    waited for a processor, they would need several periods to pass the interpreter on.
    """
    parent = CPU_CGROUP_ROOT
    is_v2 = (parent / "cgroup.controllers").exists()
    cgroup = parent / f"skep-limit-{os.getpid()}-{pid}"
    quota_us = round(cores * _PERIOD_US)
    cgroup.mkdir()
    try:
        if is_v2:
            (parent / "cgroup.subtree_control").write_text("+cpu")
            (cgroup / "cpu.max").write_text(f"{quota_us} {_PERIOD_US}")
            (cgroup / "cpu.weight").write_text("10000")
        else:
            (cgroup / "cpu.cfs_period_us").write_text(str(_PERIOD_US))
            (cgroup / "cpu.cfs_quota_us").write_text(str(quota_us))
            (cgroup / "cpu.shares").write_text("102400")
        (cgroup / "cgroup.procs").write_text(str(pid))
        yield
    finally:
        for member in (cgroup / "cgroup.procs").read_text().split():
            with suppress(ProcessLookupError):
                (parent / "cgroup.procs").write_text(member)
        cgroup.rmdir()
