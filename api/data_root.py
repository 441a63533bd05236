"""Warn about bind mounts of `/var/lib/docker`, which contains none of Skep's data."""

from __future__ import annotations

from pathlib import PurePosixPath

_DOCKER_DATA_ROOT = PurePosixPath("/var/lib/docker")


def data_root_hint(source: str, data_root: str = "/var/lib/skep") -> str:
    """Return a hint if a mount's source is inside Docker's data root; otherwise ""."""
    path, own_root = PurePosixPath(source), PurePosixPath(data_root)
    if not path.is_relative_to(_DOCKER_DATA_ROOT) or own_root.is_relative_to(_DOCKER_DATA_ROOT):
        return ""
    counterpart = own_root / path.relative_to(_DOCKER_DATA_ROOT)
    return f"{source} is Docker's path and has none of Skep's data: mount {counterpart} instead"
