"""Delete directory trees: rename them immediately, and delete their files in the background."""

from __future__ import annotations

import contextlib
import os
import secrets
import stat
from collections.abc import Iterator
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
    restricts the depth. To continue after errors, use `delete_tree_best_effort`.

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


# Delete a directory tree of any depth, without following symlinks.

_DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC


def delete_tree_best_effort(path: Path) -> OSError | None:
    """Delete as much of a file or tree as possible; return the first error instead of raising it.

    A missing path is not an error. The walk uses no recursion and a single descriptor, because a
    container can nest directories arbitrarily deep. The tree must not change concurrently.
    Blocks: call it in a thread.
    """
    try:
        if not stat.S_ISDIR(path.lstat().st_mode):
            path.unlink()
            return None
        deleter = _TreeDeleter(path)
    except FileNotFoundError:
        return None
    except OSError as error:
        return error
    try:
        deleter.run()
        path.rmdir()
    except OSError as error:
        return deleter.failure or error
    finally:
        deleter.close()
    return deleter.failure


class _TreeDeleter:
    """A depth-first deletion that keeps only the current directory open.

    For each level, the stack holds the name of the directory that was entered, and its siblings
    that are still to be deleted.
    """

    def __init__(self, path: Path) -> None:
        self._current = os.open(path, _DIRECTORY_FLAGS)
        self.failure: OSError | None = None
        self._stack: list[tuple[str, list[str]]] = []

    def run(self) -> None:
        pending = self._unlink_files()
        while True:
            if pending:
                name = pending.pop()
                if self._enter(name):
                    self._stack.append((name, pending))
                    pending = self._unlink_files()
            elif self._stack:
                name, pending = self._stack.pop()
                self._set_current(os.open("..", _DIRECTORY_FLAGS, dir_fd=self._current))
                self._try_rmdir(name)
            else:
                return

    def close(self) -> None:
        os.close(self._current)

    def _unlink_files(self) -> list[str]:
        """Unlink all entries except directories; return the directories."""
        directories: list[str] = []
        with os.scandir(self._current) as entries:
            children = list(entries)
        for entry in children:
            if entry.is_dir(follow_symlinks=False):
                directories.append(entry.name)
            else:
                with self._record_failure():
                    os.unlink(entry.name, dir_fd=self._current)
        return directories

    def _enter(self, name: str) -> bool:
        with self._record_failure():
            self._set_current(os.open(name, _DIRECTORY_FLAGS, dir_fd=self._current))
            return True
        return False

    def _try_rmdir(self, name: str) -> None:
        with self._record_failure():
            os.rmdir(name, dir_fd=self._current)

    def _set_current(self, descriptor: int) -> None:
        os.close(self._current)
        self._current = descriptor

    @contextlib.contextmanager
    def _record_failure(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            self.failure = self.failure or error
