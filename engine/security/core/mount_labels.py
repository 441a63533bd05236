"""Decide which mounts are relabelled: `:z` for all containers, `:Z` for a single container."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable
from pathlib import PurePosixPath

from engine.core.runtime.mount_record import MountRecord
from skep.api.types.containers import HostConfig

SHARED, PRIVATE = "z", "Z"

_SYSTEM_PATH = re.compile(
    r"""
      /(etc|media|mnt|opt|root|run|srv|tmp|var)?
    | /(usr|home|var/home|run/user)(/[^/]+)?
    | /var/(cache|lib|log|mnt|opt|roothome|run|spool|srv|tmp)
    | /etc/(group|gshadow|passwd|pki|shadow|ssl|sudoers)
    | /(boot|dev|proc|sys|(usr/)?(s?bin|lib|lib64|libexec))(/.*)?
    | /(etc/(pam\.d|security|selinux|ssh|sudoers\.d|systemd)|run/(dbus|systemd))(/.*)?
    """,
    re.VERBOSE | re.DOTALL,
)


def is_system_path(path: str, daemon_roots: Iterable[str]) -> bool:
    """Return whether the host or the daemon depends on the labels at a resolved path."""
    return bool(_SYSTEM_PATH.fullmatch(path)) or any(
        PurePosixPath(root).is_relative_to(path) or posixpath.dirname(path) == root
        for root in daemon_roots
    )


def get_relabel_mode(mount: MountRecord, host_config: HostConfig) -> str:
    """Return SHARED, PRIVATE, or "" for a mount that keeps its labels."""
    options = mount.mode.split(",")
    if mount.kind == "volume" and PRIVATE not in options:
        return SHARED
    # Don't relabel `--volumes-from` mounts: they inherit the other container's mode, and `:Z` would
    # lock that container out of its files.
    own_targets = {
        posixpath.normpath(bind.split(":")[1]).lstrip("/")
        for bind in host_config.Binds or []
        if ":" in bind
    }
    if mount.destination.lstrip("/") not in own_targets:
        return ""
    return next((mode for mode in (SHARED, PRIVATE) if mode in options), "")
