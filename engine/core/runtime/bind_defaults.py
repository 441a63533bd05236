"""Defaults of bind mounts that depend on the daemon's data root and on the client's API version."""

from __future__ import annotations

from pathlib import PurePosixPath

from msgspec.structs import replace

from engine.core.runtime.mount_record import MountRecord
from skep.api.errors import InvalidArgument


def with_data_root_propagation(mount: MountRecord, data_root: str) -> MountRecord:
    """Default the propagation to rslave if a bind mount overlaps the daemon's data root.

    A private bind would hold copies of other containers' mounts, and so keep them mounted.
    """
    is_affected = mount.default_propagation and _overlaps(mount, data_root)
    return replace(mount, propagation="rslave") if is_affected else mount


def check_data_root_propagation(mount: MountRecord, data_root: str) -> None:
    """Require rslave or rshared for a bind that overlaps the data root. Errors: InvalidArgument."""
    if _overlaps(mount, data_root) and mount.propagation not in {"rslave", "rshared"}:
        raise InvalidArgument(
            'invalid mount config: must use either propagation mode "rslave" or "rshared" when '
            f'mount source is within the daemon root, daemon root: "{data_root}", '
            f'bind mount source: "{mount.source}", propagation: "{mount.propagation}"'
        )


def with_shallow_read_only(mount: MountRecord) -> MountRecord:
    """Return a mount whose submounts stay writable, as clients before API 1.44 expect."""
    is_affected = mount.kind == "bind" and mount.read_only
    return replace(mount, shallow_read_only=True) if is_affected else mount


def _overlaps(mount: MountRecord, data_root: str) -> bool:
    """Return whether a bind's source is the data root, contains it, or is inside it."""
    source, root = PurePosixPath(mount.source), PurePosixPath(data_root)
    return mount.kind == "bind" and (source.is_relative_to(root) or root.is_relative_to(source))
