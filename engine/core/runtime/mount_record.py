"""The stored form of a container's mount."""

from __future__ import annotations

from msgspec import Struct, field


class MountRecord(Struct, frozen=True, kw_only=True):
    """A mount of a container, resolved when the container is created.

    kind:                 bind, volume, tmpfs or image.
    source:               the host path of a bind, or the reference of an image; otherwise "".
    volume:               the volume's name; "" for an anonymous volume that has no name yet.
    subpath:              a path inside the volume or image.
    image_id, chain_ids:  the image that `source` resolved to, and its layers, base first.
    read_only:            applies to submounts too, if the kernel supports that (Linux 5.12).
    shallow_read_only:    submounts stay writable (`ReadOnlyNonRecursive`).
    deep_read_only:       submounts must be read-only (`ReadOnlyForceRecursive`).
    options:              tmpfs options, as for mount(8).
    copy_up:              populate an empty volume with the image's files.
    make_source:          create a missing host directory, as `-v` does.
    hidden:               an internal mount of Skep, which inspect does not show.
    link:                 a symbolic link on the host that is mounted on top of a hidden file.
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
