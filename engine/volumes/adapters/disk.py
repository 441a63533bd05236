"""Volumes of the `local` driver on disk."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import socket
from collections.abc import Iterator, Mapping
from pathlib import Path
from secrets import token_hex

import structlog

from engine.adapters.filesystems import sync_filesystems
from engine.adapters.large_tree_copy import copy_in_process, is_large_tree
from engine.adapters.openat2 import open_in_root
from engine.adapters.trash import delete_tree_best_effort
from engine.adapters.tree_copy import copy_tree
from engine.adapters.volume_mount import is_mounted, mount_device, unmount_all
from engine.core.volume import (
    MountPlan,
    find_server,
    plan_mount,
    redact_passwords,
    with_server_address,
)
from skep.api.errors import Internal
from skep.process.atomic_files import fsync_paths
from skep.process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

_DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC
_RESOLVE_TIMEOUT_S = 10.0
_NOTE_FILE = "volume.json"


class LocalVolumeDisk:
    """Implements `VolumeDisk` below one directory, `<data root>/volumes`.

    As in Docker, the root and each volume's directory have mode 0701, so that other host users
    cannot run a container's setuid files. `_data` has mode 0755, or the mode from the image. It
    initially belongs to `owner`, the host uid and gid of the containers' root user. Volume names
    cannot start with a dot, so `.trash` and `.staging` never collide with a volume.
    """

    def __init__(self, root: Path, owner: tuple[int, int] = (0, 0)) -> None:
        self._owner = owner
        self._root = root
        self._trash = root / ".trash"
        self._staging = root / ".staging"
        self._deletions: set[asyncio.Task[None]] = set()

    def mountpoint(self, name: str) -> Path:
        """Return the path of a volume's data directory, whether it exists or not."""
        return self._root / name / "_data"

    async def has_directory(self, name: str) -> bool:
        """Return whether the volume's data directory exists. A mount there is not touched."""

        def is_listed() -> bool:
            with contextlib.suppress(FileNotFoundError, NotADirectoryError):
                return "_data" in os.listdir(self._root / name)
            return False

        with _translate_errors(f"read {name}"):
            return await asyncio.to_thread(is_listed)

    async def has_files(self, name: str) -> bool:
        """Return whether the volume's directory contains more than an empty `_data`."""
        with _translate_errors(f"create {name}"):
            return await asyncio.to_thread(_contains_files, self._root / name)

    async def list_recoverable(self) -> dict[str, bytes]:
        """Return the directories with files or with a note, and their notes. Errors: Internal."""

        def read_notes() -> dict[str, bytes]:
            notes = {}
            for path in sorted(self._root.glob("[!.]*/_data")):
                note = _read_note(path.parent)
                # Skip mount points, such as NFS shares: their files are not stored in the volume.
                if note or (not os.path.ismount(path) and path.is_dir() and os.listdir(path)):
                    notes[path.parent.name] = note
            return notes

        with _translate_errors("list the volumes"):
            return await asyncio.to_thread(read_notes)

    async def write_note(self, name: str, note: bytes) -> None:
        """Store a note beside a volume's files, if the disk allows it."""

        def write_if_changed() -> None:
            if _read_note(self._root / name) != note:
                path = self._root / name / _NOTE_FILE
                path.touch(0o600)
                path.write_bytes(note)

        try:
            await finish_in_thread(write_if_changed)
        except OSError as error:
            log.warning("volume.note_not_written", volume=name, reason=_describe_error(error))

    async def create(self, name: str) -> None:
        """Create a volume's directories, if missing. Errors: Internal."""
        with _translate_errors(f"create {name}"):
            await finish_in_thread(self._create, name)

    async def remove(self, name: str) -> None:
        """Move a volume to the trash, if it exists, and delete it later. Errors: Internal."""
        with _translate_errors(f"remove {name}"):
            trash_path = await finish_in_thread(self._move_to_trash, self._root / name)
        if trash_path is not None:
            deletion = asyncio.create_task(asyncio.to_thread(_delete, trash_path))
            self._deletions.add(deletion)
            deletion.add_done_callback(self._deletions.discard)

    async def rename(self, name: str, new_name: str) -> None:
        """Rename a volume's directory durably, unless the new one exists. Errors: Internal."""

        def rename_directory() -> None:
            if (self._root / name).exists() and not (self._root / new_name).exists():
                (self._root / name).rename(self._root / new_name)
            fsync_paths(self._root)

        with _translate_errors(f"rename {name} to {new_name}"):
            await finish_in_thread(rename_directory)

    async def mount(self, name: str, options: Mapping[str, str]) -> None:
        """Mount the device in the volume's options, unless already mounted. Errors: Internal."""
        plan = plan_mount(options)
        if plan is None:
            return
        plan = await _resolve_server_address(plan)
        target = self.mountpoint(name)
        try:
            await finish_in_thread(_mount_if_needed, plan, target)
        except OSError as error:
            msg = (
                f"error while mounting volume '{target}': "
                f"failed to mount local volume: mount {plan.device}:{target}"
                f"{f', flags: {plan.flags:#x}' if plan.flags else ''}"
                f"{f', data: {redact_passwords(plan.data)}' if plan.data else ''}"
                f": {_describe_error(error)}"
            )
            raise Internal(msg) from error

    async def unmount(self, name: str) -> None:
        """Undo `mount`, if mounted. Errors: Internal."""
        with _translate_errors(f"unmount {name}"):
            await finish_in_thread(unmount_all, self.mountpoint(name))

    async def copy_up(
        self, name: str, subpath: str, root: Path, destination: str, *, is_exclusive: bool
    ) -> None:
        """Populate an empty volume from the directory `destination` of the rootfs at `root`.

        `is_exclusive` allows the volume's directory to be replaced atomically.

        Errors:  Internal.
        """
        target = self.mountpoint(name)
        with _translate_errors(f"copy {destination} to volume {name}"):
            await finish_in_thread(self._copy_up, target, subpath, root, destination, is_exclusive)

    async def copy_into(self, target: Path, subpath: str, root: Path, destination: str) -> None:
        """Populate a directory that a plugin has mounted, as `copy_up` does. Errors: Internal."""
        with _translate_errors(f"copy {destination}"):
            await finish_in_thread(
                self._copy_up, target, subpath, root, destination, is_exclusive=False
            )

    async def usage(self, name: str) -> int:
        """Return the size of a volume's files; hard links count once."""
        return await asyncio.to_thread(_measure_usage, self.mountpoint(name))

    async def sweep(self) -> None:
        """Delete the leftovers of interrupted removals and copies."""

        def delete_leftovers() -> None:
            for directory in (self._trash, self._staging):
                if directory.is_dir():
                    for path in directory.iterdir():
                        _delete(path)

        await finish_in_thread(delete_leftovers)

    async def close(self) -> None:
        """Wait for all background deletions to finish."""
        while self._deletions:
            await asyncio.wait(set(self._deletions))

    def _create(self, name: str) -> None:
        self._root.mkdir(mode=0o711, parents=True, exist_ok=True)
        self._root.chmod(0o701)
        volume_dir = self._root / name
        volume_dir.mkdir(mode=0o701, exist_ok=True)
        volume_dir.chmod(0o701)
        data_dir = volume_dir / "_data"
        if not data_dir.is_dir():
            data_dir.mkdir(mode=0o755)
            data_dir.chmod(0o755)  # independent of the daemon's umask
            os.chown(data_dir, *self._owner)

    def _move_to_trash(self, path: Path) -> Path | None:
        self._trash.mkdir(mode=0o700, exist_ok=True)
        trash_path = self._trash / token_hex(8)
        try:
            path.rename(trash_path)
        except FileNotFoundError:
            return None
        # Persist the rename: an orphaned directory would block reuse of the volume name.
        fsync_paths(self._root)
        return trash_path

    def _copy_up(
        self, target: Path, subpath: str, root: Path, destination: str, is_exclusive: bool
    ) -> None:
        with contextlib.ExitStack() as stack:
            target_fd = stack.enter_context(_open_directory(target, None))
            root_fd = stack.enter_context(_open_directory(root, None))
            try:
                if subpath:
                    target_fd = stack.enter_context(_open_directory(Path(subpath), target_fd))
                source_fd = stack.enter_context(_open_directory(Path(destination), root_fd))
            except (FileNotFoundError, NotADirectoryError):
                return
            if os.listdir(target_fd):
                return
            if is_exclusive and os.listdir(source_fd):
                self._copy_staged(source_fd, target)
            else:
                _copy(source_fd, target_fd)

    def _copy_staged(self, source: int, target: Path) -> None:
        """Copy into a staging directory, then atomically rename it over the empty target."""
        staged = self._staging / token_hex(8)
        staged.mkdir(mode=0o700, parents=True)
        try:
            with _open_directory(staged, None) as staged_fd:
                _copy(source, staged_fd)
            # Sync before the rename. Otherwise a power loss could leave truncated files, which
            # would never be repaired, since only an empty volume is populated.
            sync_filesystems(staged)
            staged.rename(target)
        except BaseException:
            _delete(staged)
            raise


def _read_note(volume_dir: Path) -> bytes:
    with contextlib.suppress(OSError):
        return (volume_dir / _NOTE_FILE).read_bytes()
    return b""


def _contains_files(volume_dir: Path) -> bool:
    try:
        names = [name for name in os.listdir(volume_dir) if name != _NOTE_FILE]
        return names not in ([], ["_data"]) or bool(names and os.listdir(volume_dir / "_data"))
    except FileNotFoundError:
        return False
    except NotADirectoryError:
        return True


def _copy(source: int, target: int) -> None:
    if is_large_tree(source):
        copy_in_process(source, target)
    else:
        copy_tree(source, target)


@contextlib.contextmanager
def _open_directory(path: Path, root_fd: int | None) -> Iterator[int]:
    """Open a directory and yield its descriptor.

    If `root_fd` is given, the path is resolved as if that directory were the root.
    """
    if root_fd is None:
        fd = os.open(path, _DIRECTORY_FLAGS)
    else:
        fd = open_in_root(root_fd, str(path), _DIRECTORY_FLAGS)
    try:
        yield fd
    finally:
        os.close(fd)


def _mount_if_needed(plan: MountPlan, target: Path) -> None:
    if not is_mounted(target):
        mount_device(plan, target)


async def _resolve_server_address(plan: MountPlan) -> MountPlan:
    """Resolve the server's host name for a network file system; this is repeated at each mount."""
    server = find_server(plan)
    return with_server_address(plan, await _resolve_host(server)) if server else plan


async def _resolve_host(host: str) -> str:
    """Return a host's address, preferring IPv4. Errors: Internal."""
    loop = asyncio.get_running_loop()
    try:
        async with asyncio.timeout(_RESOLVE_TIMEOUT_S):
            addresses = await loop.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError, TimeoutError) as error:
        raise Internal(f"error resolving passed in network volume address: {host}") from error
    addresses.sort(key=lambda address: address[0] != socket.AF_INET)
    *_, sockaddr = addresses[0]
    return str(sockaddr[0])


def _delete(path: Path) -> None:
    """Delete a tree and log any failure; the next startup retries what is left."""
    failure = delete_tree_best_effort(path)
    if failure is not None:
        log.warning("volume.not_deleted", path=str(path), reason=str(failure))


def _measure_usage(path: Path) -> int:
    total = 0
    seen: set[tuple[int, int]] = set()
    for _top, _directories, files, directory_fd in os.fwalk(path, follow_symlinks=False):
        for name in files:
            with contextlib.suppress(FileNotFoundError):
                info = os.stat(name, dir_fd=directory_fd, follow_symlinks=False)
                if info.st_nlink > 1:
                    if (info.st_dev, info.st_ino) in seen:
                        continue
                    seen.add((info.st_dev, info.st_ino))
                total += info.st_size
    return total


@contextlib.contextmanager
def _translate_errors(operation: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise Internal(f"{operation}: {_describe_error(error)}") from error


def _describe_error(error: OSError) -> str:
    reason = os.strerror(error.errno) if error.errno else str(error)
    path_suffix = f" {error.filename}" if error.filename and error.errno != errno.ENODEV else ""
    return f"{reason.lower()}{path_suffix}"
