"""Sync a local copy of a client's directory, requesting only the files that changed.

This is the receiving side of fsutil's DiffCopy protocol. The client lists its files in sorted
order, and the copy is compared directory by directory, so neither list is ever fully in memory.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from google.protobuf.message import DecodeError

from engine.adapters.trash import delete_tree_or_raise
from engine.builder.buildkit.file_modes import from_go_mode
from protos.buildkit.files_pb2 import Packet, Stat
from skep.api.errors import InvalidArgument

_MAX_OPEN_FILES = 64
_CREATE_FLAGS = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC

FileCheck = Callable[[os.stat_result | None, Stat, int], bool]
"""Tests whether the copy of a file, if it exists, equals the listed file with the given mode."""


class InvalidFileList(InvalidArgument):
    """The client's file list is invalid: a path escapes the directory, or is out of order."""

    def __init__(self, path: bytes, reason: str) -> None:
        super().__init__(f"invalid path in the build context: {os.fsdecode(path)!r}: {reason}")


class _PendingFile(NamedTuple):
    """A file whose content was requested."""

    path: bytes
    mode: int
    times: tuple[int, int]
    xattrs: dict[str, bytes] | None


class _Directory:
    """A directory that the client is listing.

    `remaining_names` are the local entries that have not been compared yet, in reverse order.
    """

    __slots__ = ("last_name", "prefix", "remaining_names", "times")

    def __init__(
        self, prefix: bytes, names: list[bytes], times: tuple[int, int] | None = None
    ) -> None:
        self.prefix = prefix
        self.remaining_names = sorted(names, reverse=True)
        self.times = times
        self.last_name = b""


class DirectorySync:
    """Applies the client's packets to `root`. The methods block, so call them in a thread.

    All files belong to the owner of `root`, whatever owner the client sends. An unchanged file
    keeps its inode. A changed file gets a new inode, because layers may hard-link the old file.
    A file's mtime is set last, so the next sync detects and repairs an interrupted transfer.
    """

    def __init__(self, root: bytes, is_unchanged: FileCheck | None = None) -> None:
        """`is_unchanged` replaces the comparison of size, mtime and mode."""
        self._root = root + b"/"
        self._is_unchanged = is_unchanged or _is_unchanged
        stats = os.stat(root)
        # None if new files get this owner anyway, which saves a chown per file.
        owner = stats.st_uid, stats.st_gid
        self._owner = None if owner == (os.geteuid(), os.getegid()) else owner
        self._stack = [_Directory(b"", os.listdir(root))]
        self._next_id = 0
        self._is_list_complete = False
        self._pending: dict[int, _PendingFile] = {}
        self._open_fds: dict[int, int] = {}
        self._hard_links: list[tuple[bytes, bytes]] = []
        self._directory_times: list[tuple[bytes, tuple[int, int]]] = []
        self.is_complete = False
        self.received_bytes = 0

    def process(self, messages: Sequence[bytes]) -> list[bytes]:
        """Process packets; return the packets to send back.

        Errors:  InvalidArgument (invalid packets, or an error that the client reports), OSError.
        """
        replies: list[bytes] = []
        for message in messages:
            try:
                packet = Packet.FromString(message)
            except DecodeError as error:
                raise InvalidArgument(f"the client sent a malformed packet: {error}") from error
            match packet.type:
                case Packet.PACKET_DATA:
                    self._write_chunk(packet.ID, packet.data)
                case Packet.PACKET_STAT if packet.HasField("stat"):
                    if self._process_entry(packet.stat):
                        request = Packet(type=Packet.PACKET_REQ, ID=self._next_id)
                        replies.append(request.SerializeToString())
                    self._next_id += 1
                case Packet.PACKET_STAT:
                    while self._stack:
                        self._leave_directory()
                    self._is_list_complete = True
                case Packet.PACKET_ERR:
                    raise InvalidArgument(packet.data.decode(errors="replace"))
        if self._is_list_complete and not self._pending and not self.is_complete:
            self._finish()
            self.is_complete = True
            replies.append(Packet(type=Packet.PACKET_FIN).SerializeToString())
        return replies

    def close(self) -> None:
        """Close the files that were received only partially."""
        while self._open_fds:
            os.close(self._open_fds.popitem()[1])

    def _process_entry(self, entry: Stat) -> bool:
        """Process the next entry of the list; return whether its content is needed."""
        path = entry.path
        directory, name = self._advance_to_parent(path)
        existing = self._stat_existing(directory, name)
        full_path = self._root + path
        mode = from_go_mode(entry.mode)
        if entry.linkname and stat.S_ISREG(mode):
            self._hard_links.append((entry.linkname, path))
            return False
        if existing is not None and stat.S_IFMT(existing.st_mode) != stat.S_IFMT(mode):
            _remove(full_path)
            existing = None
        if stat.S_ISREG(mode):
            if self._is_unchanged(existing, entry, mode):
                return False
            times = (entry.modTime, entry.modTime)
            xattrs = dict(entry.xattrs) or None
            self._pending[self._next_id] = _PendingFile(full_path, mode, times, xattrs)
            return True
        if stat.S_ISDIR(mode):
            self._enter_directory(entry, mode, existing)
        elif not stat.S_ISSOCK(mode):
            _create_special_file(full_path, entry, mode, existing, self._owner)
        return False

    def _advance_to_parent(self, path: bytes) -> tuple[_Directory, bytes]:
        """Leave the directories that are complete; return an entry's parent and its base name.

        Errors:  InvalidFileList.
        """
        if not self._stack:
            raise InvalidFileList(path, "entry after the end of the file list")
        while not path.startswith(self._stack[-1].prefix):
            self._leave_directory()
        directory = self._stack[-1]
        name = path[len(directory.prefix) :]
        if name in {b"", b".", b".."} or b"/" in name or b"\0" in name:
            raise InvalidFileList(path, "its parent directory was not listed")
        if name <= directory.last_name:
            raise InvalidFileList(path, "it is out of order")
        directory.last_name = name
        return directory, name

    def _stat_existing(self, directory: _Directory, name: bytes) -> os.stat_result | None:
        """Return the stat of a local entry, or None if it does not exist.

        Local entries that sort before `name` are deleted, because the client did not list them.
        """
        names = directory.remaining_names
        while names and names[-1] < name:
            _remove(self._root + directory.prefix + names.pop())
        if not names or names[-1] != name:
            return None
        names.pop()
        return os.lstat(self._root + directory.prefix + name)

    def _enter_directory(self, entry: Stat, mode: int, existing: os.stat_result | None) -> None:
        full_path = self._root + entry.path
        if existing is None:
            os.mkdir(full_path)
            if self._owner:
                os.chown(full_path, *self._owner)
        if existing is None or existing.st_mode != mode:
            os.chmod(full_path, stat.S_IMODE(mode))
        _set_xattrs(full_path, entry.xattrs)
        names = [] if existing is None else os.listdir(full_path)
        times = (entry.modTime, entry.modTime)
        self._stack.append(_Directory(entry.path + b"/", names, times))

    def _leave_directory(self) -> None:
        directory = self._stack.pop()
        for name in directory.remaining_names:
            _remove(self._root + directory.prefix + name)
        if directory.times is not None:
            # Defer setting the times, because writing into a directory changes its mtime.
            self._directory_times.append((self._root + directory.prefix, directory.times))

    def _write_chunk(self, file_id: int, data: bytes) -> None:
        """Write a chunk of a file. An empty chunk ends the file."""
        pending = self._pending.get(file_id)
        if pending is None:
            raise InvalidArgument("the client sent a file that was not requested")
        fd = self._open_fds.get(file_id)
        if fd is None:
            if len(self._open_fds) >= _MAX_OPEN_FILES:
                raise InvalidArgument("the client sent too many files concurrently")
            fd = self._open_fds[file_id] = _create_file(pending.path)
        if data:
            self.received_bytes += len(data)
            written = os.write(fd, data)
            while written < len(data):
                written += os.write(fd, data[written:])
            return
        del self._open_fds[file_id], self._pending[file_id]
        try:
            if self._owner:
                os.fchown(fd, *self._owner)
            os.fchmod(fd, stat.S_IMODE(pending.mode))
            if pending.xattrs:
                _set_xattrs(fd, pending.xattrs)
            os.utime(fd, ns=pending.times)
        finally:
            os.close(fd)

    def _finish(self) -> None:
        for target, path in self._hard_links:
            self._create_hard_link(target, path)
        for path, times in self._directory_times:
            # Avoid a needless utime: it changes the ctime, which invalidates cached hashes.
            if os.lstat(path).st_mtime_ns != times[1]:
                os.utime(path, ns=times)

    def _create_hard_link(self, target: bytes, path: bytes) -> None:
        """Create a hard link to another listed file. Errors: InvalidFileList."""
        target_stats = self._stat_file(target)
        if target_stats is None:
            raise InvalidFileList(path, "the hard link's target is not a listed file")
        full_path = self._root + path
        with suppress(FileNotFoundError):
            if os.path.samestat(target_stats, os.lstat(full_path)):
                return
            _remove(full_path)
        os.link(self._root + target, full_path, follow_symlinks=False)

    def _stat_file(self, path: bytes) -> os.stat_result | None:
        """Stat a regular file in the copy without following symlinks; None if there is none."""
        stats = None
        parts = path.split(b"/")
        for end, name in enumerate(parts, 1):
            if name in {b"", b".", b".."} or b"\0" in name:
                return None
            try:
                stats = os.lstat(self._root + b"/".join(parts[:end]))
            except FileNotFoundError:
                return None
            if not (stat.S_ISREG if end == len(parts) else stat.S_ISDIR)(stats.st_mode):
                return None
        return stats


def _is_unchanged(existing: os.stat_result | None, entry: Stat, mode: int) -> bool:
    """Return whether the copy of a file has the client's size, mtime and mode."""
    if existing is None:
        return False
    listed = entry.size, entry.modTime, mode
    return listed == (existing.st_size, existing.st_mtime_ns, existing.st_mode)


def _create_special_file(
    path: bytes,
    entry: Stat,
    mode: int,
    existing: os.stat_result | None,
    owner: tuple[int, int] | None,
) -> None:
    """Create a symlink, FIFO or device node. An identical symlink or FIFO is kept."""
    is_link = stat.S_ISLNK(mode)
    if existing is not None:
        if is_link:
            is_same = os.readlink(path) == entry.linkname
        else:
            is_same = stat.S_ISFIFO(mode) and existing.st_mode == mode
        if is_same and existing.st_mtime_ns == entry.modTime:
            return
        os.unlink(path)
    if is_link:
        os.symlink(entry.linkname, path)
    else:
        os.mknod(path, mode, os.makedev(entry.devmajor, entry.devminor))
    if owner:
        os.lchown(path, *owner)
    if not is_link:
        os.chmod(path, stat.S_IMODE(mode))
    os.utime(path, ns=(entry.modTime, entry.modTime), follow_symlinks=False)


def _create_file(path: bytes) -> int:
    try:
        return os.open(path, _CREATE_FLAGS, 0o600)
    except FileExistsError:
        os.unlink(path)
        return os.open(path, _CREATE_FLAGS, 0o600)


def _remove(path: bytes) -> None:
    try:
        os.unlink(path)
    except IsADirectoryError:
        delete_tree_or_raise(Path(os.fsdecode(path)))


def _set_xattrs(file: bytes | int, xattrs: Mapping[str, bytes]) -> None:
    """Set capabilities and user xattrs. Other xattrs are host-specific, and are skipped."""
    for name, value in xattrs.items():
        if name == "security.capability" or name.startswith("user."):
            with suppress(OSError):
                os.setxattr(file, name, value)
