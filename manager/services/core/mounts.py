"""Validate the mounts of a service's containers."""

from __future__ import annotations

from collections.abc import Sequence

from skep.api.cluster_errors import InvalidSpec
from skep.api.types.containers import Mount

# Maps a mount type to its error message, and to whether its source must be an absolute path.
_SOURCE_RULES = {
    "bind": ("invalid bind mount source, must be an absolute path: {}", True),
    "volume": ("invalid volume mount source, must not be an absolute path: {}", False),
}


def check_mounts(mounts: Sequence[Mount]) -> None:
    """Reject invalid mounts; templates are already expanded. Errors: InvalidSpec."""
    targets = set()
    for mount in mounts:
        if mount.Target in targets:
            raise InvalidSpec(f"ContainerSpec: duplicate mount point: {mount.Target}")
        targets.add(mount.Target)
        _check_mount(mount)


def _check_mount(mount: Mount) -> None:
    if not mount.Target.startswith("/"):
        raise InvalidSpec(f"invalid mount target, must be an absolute path: {mount.Target}")
    source = mount.Source or ""
    match mount.Type:
        case "bind" | "volume":
            message, must_be_absolute = _SOURCE_RULES[mount.Type]
            if str(source).startswith("/") is not must_be_absolute:
                raise InvalidSpec(message.format(source))
        case "tmpfs":
            if source:
                raise InvalidSpec("invalid tmpfs source, source must be empty")
        case "image" | "cluster":
            if not source:
                raise InvalidSpec(f"invalid {mount.Type} mount source, must not be empty")
        case _:
            raise InvalidSpec(f"invalid mount type: {mount.Type}")
