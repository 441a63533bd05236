"""The stored form of a container's mount, and the defaults of bind mounts."""

from __future__ import annotations

from pathlib import PurePosixPath

from msgspec import Struct, field
from msgspec.structs import replace

from skep.api.errors import InvalidArgument


class MountRecord(Struct, frozen=True, kw_only=True):
    """A mount of a container, resolved when the container is created.

    kind:                 bind, volume, tmpfs or image.
    source:               the host path of a bind mount, or an image reference; otherwise "".
    volume:               the volume's name; "" for an anonymous volume that has no name yet.
    subpath:              a path inside the volume or image.
    image_id, chain_ids:  the image that `source` resolved to, and its layers, base first.
    read_only:            applies to submounts too, on Linux 5.12 or newer.
    shallow_read_only:    submounts stay writable (`ReadOnlyNonRecursive`).
    deep_read_only:       submounts must be read-only (`ReadOnlyForceRecursive`).
    options:              tmpfs options, as for mount(8).
    copy_up:              populate an empty volume with the image's files.
    make_source:          create a missing host directory, as `-v` does.
    hidden:               the mount is internal to Skep, so `docker inspect` does not show it.
    link:                 for a hidden mount, a symbolic link on the host to mount on top of it.
    default_propagation:  the request did not specify a propagation mode.
    """

    kind: str
    destination: str
    source: str = ""
    volume: str = ""
    driver: str = ""
    subpath: str = ""
    image_id: str = ""
    chain_ids: list[str] = field(default_factory=list)
    read_only: bool = False
    shallow_read_only: bool = False
    deep_read_only: bool = False
    non_recursive: bool = False
    propagation: str = ""
    mode: str = ""
    options: list[str] = field(default_factory=list)
    copy_up: bool = False
    anonymous: bool = False
    make_source: bool = False
    volume_labels: dict[str, str] | None = None
    volume_options: dict[str, str] | None = None
    hidden: bool = False
    default_propagation: bool = False
    link: str = ""


def with_data_root_propagation(mount: MountRecord, data_root: str) -> MountRecord:
    """Default the propagation to rslave if a bind mount overlaps the daemon's data root.

    A private bind mount would hold copies of other containers' mounts, and so keep them mounted.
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
    """Return whether a bind mount's source is the data root, contains it, or is inside it."""
    source, root = PurePosixPath(mount.source), PurePosixPath(data_root)
    return mount.kind == "bind" and (source.is_relative_to(root) or root.is_relative_to(source))
