"""Lock the data root so that only one daemon uses it, and write the daemon's pid file."""

from __future__ import annotations

import fcntl
import os
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from msgspec import Struct

from agent.startup.core.root_claim import (
    DATA_ROOT_MARKER,
    EXEC_ROOT_MARKER,
    LOCK_FILE,
    PLUGINS_DIRECTORY,
    REMAPPED_ROOT_NAME,
    ForeignDirectory,
    find_foreign_entries,
    is_own_plugins_directory,
)
from skep.api.errors import SkepError

_DATA_ROOT_MODE = 0o710
_EXEC_ROOT_MODE = 0o711
_MAX_PID_BYTES = 64


class DataRootInUse(SkepError):
    """Another daemon is using the data root, or the pid file belongs to a running daemon."""


class NotAPidFile(SkepError):
    """The configured pid file exists, but does not contain a pid."""


class DataRootInaccessible(SkepError):
    """The remapped root user has no access to its containers' files."""


class RemappedRoot(Struct, frozen=True):
    """The subdirectory of a data root for one id mapping, and the host ids of its root user."""

    path: Path
    uid: int
    gid: int


@contextmanager
def lock_data_root(
    data_root: Path, exec_root: Path, remapped: RemappedRoot | None = None
) -> Iterator[None]:
    """Create and lock the daemon's directories, and add marker files that identify them as Skep's.

    The lock is a flock(2), which is released when the process exits. The lock file is never
    removed, because another daemon may already have locked it.

    Errors:  ForeignDirectory, before anything is modified; DataRootInUse, DataRootInaccessible.
    """
    effective_root = remapped.path if remapped else data_root
    with ExitStack() as stack:
        try:
            if remapped is None or not (remapped.path / DATA_ROOT_MARKER).exists():
                _reject_if_foreign("data-root", data_root, DATA_ROOT_MARKER)
            _reject_if_foreign("exec-root", exec_root, EXEC_ROOT_MARKER)
            stack.callback(os.close, _acquire_lock(data_root, exec_root))
            _claim_exec_root(exec_root, effective_root)
            _set_permissions(data_root, remapped)
            _create_marker(effective_root)
        except OSError as error:
            raise SkepError(f"cannot use {error.filename}: {error.strerror}") from error
        yield


def _acquire_lock(data_root: Path, exec_root: Path) -> int:
    data_root.mkdir(mode=_DATA_ROOT_MODE, parents=True, exist_ok=True)
    exec_root.mkdir(parents=True, exist_ok=True)
    exec_root.chmod(_EXEC_ROOT_MODE)
    lock_fd = os.open(data_root / LOCK_FILE, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(lock_fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        owner_pid = os.read(lock_fd, 32).decode("ascii", "replace").strip()
        os.close(lock_fd)
        raise DataRootInUse(
            f"another daemon (process {owner_pid or 'unknown'}) uses the data root "
            f"{data_root}: stop it, or choose another --data-root"
        ) from error
    os.truncate(lock_fd, 0)
    os.write(lock_fd, f"{os.getpid()}\n".encode())
    return lock_fd


def _set_permissions(data_root: Path, remapped: RemappedRoot | None) -> None:
    """Set the owner and mode of the data root.

    With remapped ids, the data root and its subdirectory belong to root. The containers' root user
    may traverse them, but neither list nor change them (CVE-2021-21284).
    """
    for path in (data_root, remapped.path) if remapped else (data_root,):
        path.mkdir(mode=_DATA_ROOT_MODE, exist_ok=True)
        os.chown(path, -1, remapped.gid if remapped else os.getegid())
        path.chmod(_DATA_ROOT_MODE)
    if remapped:
        for parent in data_root.parents:
            _check_traversable(parent, remapped)


def _claim_exec_root(exec_root: Path, data_root: Path) -> None:
    """Record which data root uses the exec root.

    Errors:  DataRootInUse if containers of another data root still run there.
    """
    marker_file = exec_root / EXEC_ROOT_MARKER
    previous_data_root = marker_file.read_text().strip() if marker_file.exists() else ""
    containers_dir = exec_root / "containers"
    if (
        previous_data_root not in {"", str(data_root)}
        and containers_dir.is_dir()
        and any(containers_dir.iterdir())
    ):
        raise DataRootInUse(
            f"containers of the data root {previous_data_root} run in {exec_root}: "
            "start the daemon as before (data-root, userns-remap) and stop them, "
            "or choose another --exec-root"
        )
    marker_file.write_text(f"{data_root}\n")


def _reject_if_foreign(key: str, directory: Path, marker: str) -> None:
    """Reject a directory that is not empty and has no marker file. Errors: ForeignDirectory."""
    foreign_entries = find_foreign_entries(_list_entries(directory, marker), marker)
    if foreign_entries:
        raise ForeignDirectory(key, str(directory), marker, foreign_entries)


def _list_entries(directory: Path, marker: str) -> list[str]:
    """Return the names in a directory, except sockets, plugins and userns-remap subdirectories."""
    try:
        with os.scandir(directory) as entries:
            return [entry.name for entry in entries if not _is_ignored(entry, marker)]
    except FileNotFoundError:
        return []


def _is_ignored(entry: os.DirEntry[str], marker: str) -> bool:
    if entry.is_dir(follow_symlinks=False):
        if marker == EXEC_ROOT_MARKER and entry.name == PLUGINS_DIRECTORY:
            files = (name for _, _, names in os.walk(entry.path) for name in names)
            return is_own_plugins_directory(Path(entry.path).resolve().parent.name, files)
        is_remapped_root = marker == DATA_ROOT_MARKER and REMAPPED_ROOT_NAME.fullmatch(entry.name)
        return bool(is_remapped_root) and not find_foreign_entries(os.listdir(entry.path), marker)
    # Ignore sockets, such as systemd's: they hold no data, and are never replaced while in use.
    return stat.S_ISSOCK(entry.stat(follow_symlinks=False).st_mode)


def _create_marker(data_root: Path) -> None:
    """Create the marker (the database file) early, so that it exists even if startup fails."""
    os.close(os.open(data_root / DATA_ROOT_MARKER, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600))


def _check_traversable(directory: Path, remapped: RemappedRoot) -> None:
    info = directory.stat()
    if info.st_uid == remapped.uid:
        required_bit = stat.S_IXUSR
    elif info.st_gid == remapped.gid:
        required_bit = stat.S_IXGRP
    else:
        required_bit = stat.S_IXOTH
    if not info.st_mode & required_bit:
        raise DataRootInaccessible(
            f"a subdirectory in your data-root path ({directory}) restricts access to the remapped "
            f"root uid/gid {remapped.uid}:{remapped.gid}; please fix by allowing 'o+x' permissions"
        )


@contextmanager
def write_pid_file(path: Path | None) -> Iterator[None]:
    """Write the daemon's pid file, and remove it on exit. Do nothing if the path is None.

    Errors:  DataRootInUse if the file holds the pid of a running daemon; NotAPidFile.
    """
    if path is None:
        yield
        return
    if (owner_pid := _find_running_daemon(path)) is not None:
        raise DataRootInUse(
            f"process {owner_pid} named in {path} is a daemon that is still running"
        )
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{os.getpid()}\n")
    except OSError as error:
        raise SkepError(f"cannot write {path}: {error.strerror}") from error
    try:
        yield
    finally:
        path.unlink(missing_ok=True)


def _find_running_daemon(path: Path) -> int | None:
    """Return the pid in a pid file if it belongs to another running Skep or Docker daemon.

    Errors:  NotAPidFile if the file does not contain a pid.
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
    is_daemon = b"daemon" in arguments or arguments[0].endswith(b"dockerd")
    return int(text) if int(text) != os.getpid() and is_daemon else None
