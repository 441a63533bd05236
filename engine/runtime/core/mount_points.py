"""Combine the mount options of a create request into the container's list of mounts.

Mounts come from five sources: `Binds` (`-v src:dst:opts`), `Mounts` (`--mount`), `Tmpfs`, the
`Volumes` of the image and the request, and `VolumesFrom`. Validation rules and error messages match
Engine API 1.56 and Docker.
"""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from engine.runtime.core.mount_parser import (
    anonymous_volume,
    check_destination,
    is_valid_mode,
    parse_bind,
    parse_mount,
    parse_tmpfs,
)
from engine.runtime.core.mount_record import MountRecord
from skep.api.errors import InvalidArgument
from skep.api.types.containers import HostConfig


class HiddenFile(Struct, frozen=True):
    """A host file to mount without showing it in inspect; see `MountRecord` for the fields."""

    source: str
    link: str = ""


class DuplicateMount(InvalidArgument):
    """Two mounts have the same destination."""

    def __init__(self, destination: str) -> None:
        super().__init__(f"Duplicate mount point: {destination}")


def plan_mounts(
    host_config: HostConfig,
    volumes: Mapping[str, Any] | None,
    volumes_from: Mapping[str, Sequence[MountRecord]],
    adjust: Callable[[MountRecord], MountRecord] = lambda mount: mount,
) -> list[MountRecord]:
    """Return the mounts of a container, parent directories first.

    `volumes` is the `Volumes` field of the merged configuration. `volumes_from` maps each name in
    `VolumesFrom` to that container's mounts. The container's own mounts override inherited mounts;
    `volumes` only applies to destinations that are still free. `adjust` may change or reject each
    of the container's own mounts.

    Errors:  InvalidArgument, DuplicateMount.
    """
    by_destination: dict[str, MountRecord] = {}
    for text in host_config.VolumesFrom or []:
        by_destination.update(
            (mount.destination, mount) for mount in _parse_volumes_from(text, volumes_from)
        )
    requested = [
        *(parse_bind(text, host_config.VolumeDriver) for text in host_config.Binds or []),
        *(parse_mount(mount) for mount in host_config.Mounts or []),
        *(parse_tmpfs(path, options) for path, options in (host_config.Tmpfs or {}).items()),
    ]
    by_destination.update(_index_by_destination(map(adjust, requested)))
    for destination in volumes or {}:
        # Images may name a volume by a relative path, which starts at the root.
        path = check_destination(posixpath.join("/", destination), destination)
        anonymous = anonymous_volume(path, host_config.VolumeDriver)
        by_destination.setdefault(anonymous.destination, anonymous)
    return sorted(by_destination.values(), key=lambda mount: mount.destination.count("/"))


def add_hidden_file_mounts(
    mounts: Sequence[MountRecord], files: Mapping[str, HiddenFile]
) -> list[MountRecord]:
    """Add hidden read-only bind mounts; `files` maps container paths to host files.

    Errors:  InvalidArgument for a path that is not absolute, DuplicateMount.
    """
    if not files:
        return list(mounts)
    hidden = [
        MountRecord(
            kind="bind",
            destination=check_destination(destination, destination),
            source=file.source,
            link=file.link,
            read_only=True,
            shallow_read_only=True,  # a file has no submounts, and crun 1.8 rejects `rro` on it
            propagation="rprivate",
            hidden=True,
        )
        for destination, file in files.items()
    ]
    by_destination = _index_by_destination([*mounts, *hidden])
    return sorted(by_destination.values(), key=lambda mount: mount.destination.count("/"))


def _parse_volumes_from(
    text: str, volumes_from: Mapping[str, Sequence[MountRecord]]
) -> list[MountRecord]:
    name, _, mode = text.partition(":")
    if not name:
        raise InvalidArgument("volumes-from specification cannot be an empty string")
    if mode and not (is_valid_mode(mode) and {*mode.split(",")} <= {"ro", "rw", "z", "Z"}):
        raise InvalidArgument(f"invalid mode: {mode}")
    read_only = "ro" in mode.split(",")
    return [
        replace(mount, read_only=mount.read_only or read_only, copy_up=False)
        for mount in volumes_from[name]
        if mount.kind != "tmpfs"
    ]


def list_volumes_from_names(host_config: HostConfig) -> list[str]:
    """Return the container names or ids listed in `VolumesFrom`."""
    return [name for text in host_config.VolumesFrom or [] if (name := text.partition(":")[0])]


def _index_by_destination(mounts: Iterable[MountRecord]) -> dict[str, MountRecord]:
    by_destination: dict[str, MountRecord] = {}
    for mount in mounts:
        if mount.destination in by_destination:
            raise DuplicateMount(mount.destination)
        by_destination[mount.destination] = mount
    return by_destination
