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
    """Deletes trees sequentially in a background thread; `sweep` cleans up after a crash."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._directory = directory
        self._executor = ThreadPoolExecutor(max_workers=1, thread_name_prefix="trash")

    def discard(self, path: Path) -> None:
        """Move a tree to the trash, if it exists, and schedule its deletion. Errors: OSError."""
        target = self._directory / secrets.token_hex(8)
        try:
            path.rename(target)
        except FileNotFoundError:
            return
        self._executor.submit(_delete_or_warn, target)

    def sweep(self) -> None:
        """Delete the trees that an earlier daemon left here."""
        for path in self._directory.iterdir():
            self._executor.submit(_delete_or_warn, path)

    def close(self) -> None:
        """Stop deleting; the next daemon deletes the rest."""
        self._executor.shutdown(wait=False, cancel_futures=True)


def _delete_or_warn(path: Path) -> None:
    try:
        delete_tree_or_raise(path)
    except FileNotFoundError:
        return
    except OSError as error:
        log.warning("trash.kept", path=str(path), reason=str(error))


def delete_tree_or_raise(top: Path) -> None:
    """Delete a file or a tree of any depth, and raise at the first error.

    Symlinks are not followed, and the tree must not change concurrently. Subdirectories are moved
    into the parent of `top` before they are emptied, so neither PATH_MAX nor the recursion limit
    restricts the depth. To continue after errors, use `tree_delete.delete_tree_best_effort`.

    Errors:  OSError, including when `top` does not exist.
    """
    if not stat.S_ISDIR(top.lstat().st_mode):
        top.unlink()
        return
    parent = top.parent
    pending = [str(top)]
    while pending:
        directory = pending[-1]
        pending_count = len(pending)
        with os.scandir(directory) as entries:
            for entry in entries:
                if entry.is_dir(follow_symlinks=False):
                    moved_path = str(parent / f"{secrets.token_hex(8)}")
                    os.rename(entry.path, moved_path)
                    pending.append(moved_path)
                else:
                    os.unlink(entry.path)
        if len(pending) == pending_count:
            os.rmdir(directory)
            pending.pop()
