"""Delete directory trees: rename them immediately, and delete their files in the background."""

from __future__ import annotations

import os
import secrets
import stat
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import structlog

log = structlog.get_logger(__name__)


class Trash:
    """Deletes trees one after another in a thread; `sweep` deletes the remains of a crash."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._directory = directory
        self._executor = ThreadPoolExecutor(max_workers=1, thread_name_prefix="trash")

    def discard(self, path: Path) -> None:
        """Move a tree to the trash, if it exists; it is deleted soon. Errors: OSError."""
        target = self._directory / secrets.token_hex(8)
        try:
            path.rename(target)
        except FileNotFoundError:
            return
        self._executor.submit(_delete_logged, target)

    def sweep(self) -> None:
        """Delete the trees that an earlier daemon left here."""
        for path in self._directory.iterdir():
            self._executor.submit(_delete_logged, path)

    def close(self) -> None:
        """Stop deleting; the next daemon deletes the rest."""
        self._executor.shutdown(wait=False, cancel_futures=True)


def _delete_logged(path: Path) -> None:
    try:
        delete_tree_or_raise(path)
    except FileNotFoundError:
        return
    except OSError as error:
        log.warning("trash.kept", path=str(path), reason=str(error))


def delete_tree_or_raise(top: Path) -> None:
    """Delete a tree of any depth; it must not change meanwhile. Symbolic links are not followed.

    Directories are moved up next to `top` before they are emptied, so that neither path length
    nor recursion limits their depth.
    """
    if not stat.S_ISDIR(top.lstat().st_mode):
        top.unlink()
        return
    parent = top.parent
    pending = [str(top)]
    while pending:
        directory = pending[-1]
        before = len(pending)
        with os.scandir(directory) as entries:
            for item in entries:
                if item.is_dir(follow_symlinks=False):
                    moved = str(parent / f"{secrets.token_hex(8)}")
                    os.rename(item.path, moved)
                    pending.append(moved)
                else:
                    os.unlink(item.path)
        if len(pending) == before:
            os.rmdir(directory)
            pending.pop()
