"""Restrict the kernel's features to those that work in the daemon's user namespace."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from engine.core.runtime.kernel_features import KernelFeatures
from skep.process import linux


def restrict_features(features: KernelFeatures) -> KernelFeatures:
    """Return the features of a rootless daemon."""
    features = replace(
        features,
        is_rootless=True,
        has_apparmor=False,
        has_systemd_cgroups=False,
        may_raise_limits=False,
        max_gid=_count_mapped_gids() - 1,
    )
    if linux.HAS_CGROUPS:
        return features
    return replace(
        features,
        has_cgroups=False,
        controllers=frozenset(),
        has_swap_limit=False,
        has_swappiness=False,
        has_oom_kill_disable=False,
        has_blkio_weight=False,
    )


def _count_mapped_gids() -> int:
    lines = Path("/proc/self/gid_map").read_text().splitlines()
    return sum(int(line.split()[2]) for line in lines)
