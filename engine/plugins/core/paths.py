"""The paths of a managed plugin on the host."""

from __future__ import annotations

import errno
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Final

from skep.api.mount_targets import clean_target

_MAX_SYMLINKS: Final = 40


@dataclass(frozen=True, slots=True, kw_only=True)
class PluginPaths:
    """The directories and files of one plugin."""

    home: Path
    content: Path
    rootfs: Path
    propagated_mount: Path
    log: Path
    socket: Path


def resolve_host_path(
    paths: PluginPaths, propagated_mount: str, path: str, read_link: Callable[[Path], str | None]
) -> Path:
    """Translate a path inside the plugin to a host path, following symlinks as the plugin would.

    `read_link` returns None for anything but a symlink. Errors: OSError for a loop.
    """
    mount_point = clean_target(propagated_mount)

    def translate(inner: PurePosixPath) -> Path:
        if propagated_mount and inner.is_relative_to(mount_point):
            return paths.propagated_mount / inner.relative_to(mount_point)
        return paths.rootfs / inner.relative_to("/")

    def resolve(text: str) -> PurePosixPath:
        current, pending, links = PurePosixPath("/"), text.split("/"), 0
        while pending:
            part = pending.pop(0)
            current = current.parent if part == ".." else current / part
            if (target := read_link(translate(current))) is not None:
                if (links := links + 1) > _MAX_SYMLINKS:
                    raise OSError(errno.ELOOP, "too many levels of symbolic links")
                current = PurePosixPath("/") if target.startswith("/") else current.parent
                pending[:0] = target.split("/")
        return current

    mount_point = str(resolve(mount_point))  # it may be behind a symlink, such as /var/run
    return translate(resolve(path))
