"""Make sure that a data root has a single daemon, and write its pid file."""

from __future__ import annotations

import fcntl
import os
import stat
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType

from agent.core.claim import (
    DATA_MARK,
    EXEC_MARK,
    LOCK,
    REMAPPED_ROOT_NAME,
    ForeignDirectory,
    find_foreign_entries,
)
from api.errors import SkepError

_DATA_ROOT_MODE = 0o710
_EXEC_ROOT_MODE = 0o711
_MAX_PID_BYTES = 64


class DataRootInUse(SkepError):
    """Another daemon uses the data root, or the pid file names a running one."""


class NotAPidFile(SkepError):
    """The configured pid file has other content."""


class DataRootInaccessible(SkepError):
    """The remapped root user has no access to its containers' files."""


@dataclass(frozen=True, slots=True)
class RemappedRoot:
    """The subdirectory of a data root for one id mapping, and the host ids of its root user."""

    path: Path
    uid: int
    gid: int


class DataRoot:
    """Locks a daemon's directories for its lifetime; the kernel releases the lock with the process.

    With remapped ids, the data root and its subdirectory belong to root. The containers' root user
    may traverse them, but neither list nor change them (CVE-2021-21284).
    """

    def __init__(
        self, data_root: Path, exec_root: Path, remapped: RemappedRoot | None = None
    ) -> None:
        self._data_root = data_root
        self._exec_root = exec_root
        self._remapped = remapped
        self._lock: int | None = None

    def __enter__(self) -> None:
        """Create, lock and mark the directories.

        Errors:  ForeignDirectory, without any change; DataRootInUse, DataRootInaccessible.
        """
        try:
            self._refuse_foreign()
            self._lock = self._acquire_lock()
            self._claim_exec_root()
            self._set_permissions()
            _mark(self._remapped.path if self._remapped else self._data_root)
        except OSError as error:
            self._unlock()
            raise SkepError(f"cannot use {error.filename}: {error.strerror}") from error
        except SkepError:
            self._unlock()
            raise

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        """Release the lock. The file stays: another daemon could already hold its lock."""
        self._unlock()

    def _unlock(self) -> None:
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None

    def _refuse_foreign(self) -> None:
        remapped = self._remapped
        if remapped is None or not (remapped.path / DATA_MARK).exists():
            _check_foreign("data-root", self._data_root, DATA_MARK)
        _check_foreign("exec-root", self._exec_root, EXEC_MARK)

    def _acquire_lock(self) -> int:
        self._data_root.mkdir(mode=_DATA_ROOT_MODE, parents=True, exist_ok=True)
        self._exec_root.mkdir(parents=True, exist_ok=True)
        self._exec_root.chmod(_EXEC_ROOT_MODE)
        path = self._data_root / LOCK
        lock = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            holder = os.read(lock, 32).decode("ascii", "replace").strip()
            os.close(lock)
            raise DataRootInUse(
                f"another daemon (process {holder or 'unknown'}) uses the data root "
                f"{self._data_root}: stop it, or choose another --data-root"
            ) from error
        os.truncate(lock, 0)
        os.write(lock, f"{os.getpid()}\n".encode())
        return lock

    def _set_permissions(self) -> None:
        """Set the directories' owners and modes."""
        remapped = self._remapped
        for path in (self._data_root, remapped.path) if remapped else (self._data_root,):
            path.mkdir(mode=_DATA_ROOT_MODE, exist_ok=True)
            os.chown(path, -1, remapped.gid if remapped else os.getegid())
            path.chmod(_DATA_ROOT_MODE)
        if remapped:
            for parent in self._data_root.parents:
                _check_traversable(parent, remapped)

    def _claim_exec_root(self) -> None:
        """Record which data root uses the exec root.

        Errors:  DataRootInUse if containers of another data root still run there.
        """
        data_root = self._remapped.path if self._remapped else self._data_root
        marker = self._exec_root / EXEC_MARK
        before = marker.read_text().strip() if marker.exists() else ""
        running = self._exec_root / "containers"
        if before not in {"", str(data_root)} and running.is_dir() and any(running.iterdir()):
            raise DataRootInUse(
                f"containers of the data root {before} run in {self._exec_root}: start the daemon "
                "as before (data-root, userns-remap) and stop them, or choose another --exec-root"
            )
        marker.write_text(f"{data_root}\n")


def _check_foreign(key: str, directory: Path, mark: str) -> None:
    """Refuse a directory that is neither empty nor marked. Errors: ForeignDirectory."""
    foreign = find_foreign_entries(_list_entries(directory, mark), mark)
    if foreign:
        raise ForeignDirectory(key, str(directory), mark, foreign)


def _list_entries(directory: Path, mark: str) -> list[str]:
    """Return the names in a directory, except sockets and our own remapped roots."""
    try:
        with os.scandir(directory) as entries:
            return [entry.name for entry in entries if not _is_ignored(entry, mark)]
    except FileNotFoundError:
        return []


def _is_ignored(entry: os.DirEntry[str], mark: str) -> bool:
    if entry.is_dir(follow_symlinks=False):
        is_remapped_root = mark == DATA_MARK and REMAPPED_ROOT_NAME.fullmatch(entry.name)
        return bool(is_remapped_root) and not find_foreign_entries(os.listdir(entry.path), mark)
    # A socket of systemd or another program holds no data, and is never replaced while in use.
    return stat.S_ISSOCK(entry.stat(follow_symlinks=False).st_mode)


def _mark(data_root: Path) -> None:
    """Create the database file first: it marks the directory even if the start is interrupted."""
    os.close(os.open(data_root / DATA_MARK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600))


def _check_traversable(directory: Path, remapped: RemappedRoot) -> None:
    info = directory.stat()
    if info.st_uid == remapped.uid:
        needed = stat.S_IXUSR
    elif info.st_gid == remapped.gid:
        needed = stat.S_IXGRP
    else:
        needed = stat.S_IXOTH
    if not info.st_mode & needed:
        raise DataRootInaccessible(
            f"a subdirectory in your data-root path ({directory}) restricts access to the remapped "
            f"root uid/gid {remapped.uid}:{remapped.gid}; please fix by allowing 'o+x' permissions"
        )


class PidFile:
    """A file with the daemon's process id while it runs; None for no file."""

    def __init__(self, path: Path | None) -> None:
        self._path = path

    def __enter__(self) -> None:
        """Write the file. Errors: DataRootInUse if it names a running engine; NotAPidFile."""
        if self._path is None:
            return
        holder = _find_running_daemon(self._path)
        if holder is not None:
            raise DataRootInUse(
                f"process {holder} named in {self._path} is a daemon that still runs"
            )
        try:
            self._path.parent.mkdir(parents=True, exist_ok=True)
            self._path.write_text(f"{os.getpid()}\n")
        except OSError as error:
            raise SkepError(f"cannot write {self._path}: {error.strerror}") from error

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        """Remove the file."""
        if self._path is not None:
            self._path.unlink(missing_ok=True)


def _find_running_daemon(path: Path) -> int | None:
    """Return the process in a pid file, if it is an engine other than this process.

    Errors:  NotAPidFile if the file has other content.
    """
    try:
        text = path.read_bytes()[:_MAX_PID_BYTES].strip()
    except OSError:
        return None
    if text and not text.isdigit():
        raise NotAPidFile(f"pidfile: {path} is not a pid file, so it is not overwritten")
    try:
        arguments = Path(f"/proc/{int(text)}/cmdline").read_bytes().split(b"\0")
    except (OSError, ValueError):
        return None
    is_engine = b"daemon" in arguments or arguments[0].endswith(b"dockerd")
    return int(text) if int(text) != os.getpid() and is_engine else None
