"""Copies of the folder `swarm`, which a node keeps before it deletes a cluster's last state.

A copy has the manager's own files, so it needs no running manager, and autolock still protects it.
Only the operator and `skep node rm` delete it.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from skep.api.data_root import STATE_BACKUPS_DIRECTORY
from skep.api.errors import InvalidArgument
from skep.process.atomic_files import TEMPORARY_SUFFIX, fsync_paths

_NAME: Final = re.compile(r"([0-9]+)-[0-9]{8}T[0-9]{6}Z")
# The node's tasks end with its membership, and the graphs are not worth their space.
_SKIPPED: Final = re.compile(r"tasks\.db.*|history|lost\+found|\.lock")


def create_backup(directory: Path) -> Path:
    """Copy a stopped node's files; return the copy's folder."""
    root = directory.with_name(STATE_BACKUPS_DIRECTORY)
    root.mkdir(mode=0o700, exist_ok=True)
    # The number gives the order, since the clock may be wrong.
    number = 1 + max((int(m[1]) for m in map(_NAME.fullmatch, os.listdir(root)) if m), default=0)
    backup, temporary = root / f"{number}-{datetime.now(UTC):%Y%m%dT%H%M%SZ}", root / "new"
    shutil.rmtree(temporary, ignore_errors=True)
    _copy_files(directory, temporary, may_link=True)
    temporary.rename(backup)
    fsync_paths(root, root.parent)
    return backup


def check_backup(backup: Path, directory: Path) -> None:
    """Check that a folder has a manager's files. Errors: InvalidArgument."""
    has_files = all((backup / name).is_file() for name in ("node.json", "raft.db"))
    if not has_files or backup.resolve() == directory.resolve():
        root = directory.with_name(STATE_BACKUPS_DIRECTORY)
        raise InvalidArgument(f"{backup} is not a manager's backup, like those in {root}")


def restore_backup(backup: Path, directory: Path) -> None:
    """Copy a backup's files into a node's empty folder. The backup stays as it is."""
    _copy_files(backup, directory, may_link=False)


def _copy_files(source: Path, target: Path, *, may_link: bool) -> None:
    """Copy durably. Hard links need no space, and are safe if the source is about to be deleted."""
    target.mkdir(mode=0o700, exist_ok=True)
    for path in _iter_entries(source):
        copy = target / path.name
        if path.is_dir():
            _copy_files(path, copy, may_link=may_link)
        elif may_link and _try_link(path, copy):
            fsync_paths(copy)
        else:
            temporary = copy.with_name(copy.name + TEMPORARY_SUFFIX)
            fsync_paths(Path(shutil.copy(path, temporary)))
            temporary.replace(copy)
        fsync_paths(target)


def _iter_entries(directory: Path) -> Iterator[Path]:
    """Yield the entries to copy. node.json is last, since it makes the node a member."""
    for path in sorted(directory.iterdir(), key=lambda path: path.name == "node.json"):
        if not _SKIPPED.fullmatch(path.name) and (path.is_file() or path.is_dir()):
            yield path


def _try_link(path: Path, link: Path) -> bool:
    try:
        link.hardlink_to(path)
    except OSError:  # another mount, or a file system without links
        return False
    return True
