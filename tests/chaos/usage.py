"""Sample the memory, descriptors and disk of every node, and find what keeps growing."""

import os
import re
from pathlib import Path
from statistics import median

from tests.integration.cluster.lan import run

# By how much the last quarter of a run may exceed the second, in which the caches are warm.
_ALLOWED_GROWTH = {"memory_mb": 8, "descriptors": 12, "threads": 6, "disk_mb": 12}
_MIN_SAMPLES = 16
# Volumes grow with the orders.
_NOT_SKEP = "--exclude=volumes"


def sample_usage(machines):
    """Return the present values, by owner and quantity."""
    sample = {}
    for machine in machines:
        for name, pid in zip(("daemon", "manager"), machine.daemon_pids(), strict=False):
            owner, status = f"{machine.hostname} {name}", Path(f"/proc/{pid}/status").read_text()
            sample[owner, "memory_mb"] = int(re.search(r"VmRSS:\s*(\d+)", status)[1]) / 1024
            sample[owner, "threads"] = int(re.search(r"Threads:\s*(\d+)", status)[1])
            sample[owner, "descriptors"] = len(os.listdir(f"/proc/{pid}/fd"))
        folders = [str(machine.root / name) for name in ("data", "exec")]
        total_kb = run("du", "-scxk", _NOT_SKEP, *folders, check=False).split()[-2]
        sample[machine.hostname, "disk_mb"] = int(total_kb) / 1024
    return sample


def compare_quarters(samples):
    """Return the medians of the second and the last quarter; nothing for a short run."""
    if len(samples) < _MIN_SAMPLES:
        return {}
    length = len(samples) // 4
    quarters = samples[length : 2 * length], samples[-length:]
    return {
        key: tuple(median(s[key] for s in quarter if key in s) for quarter in quarters)
        for key in samples[-1]
    }


def list_growth(samples):
    """Return a line for each quantity that does not stay level."""
    return [
        f"{owner}: {quantity} grew from {early:.0f} to {late:.0f}"
        for (owner, quantity), (early, late) in compare_quarters(samples).items()
        if late - early > _ALLOWED_GROWTH[quantity]
    ]
