"""A local copy of a client's folder, brought up to date: only what changed is asked for.

The client lists its files in order; the copy is read along, directory by directory, so that
neither side's list is ever in memory as a whole.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from google.protobuf.message import DecodeError

from api.errors import InvalidArgument
from engine.adapters.trash import delete_tree
from engine.builder.buildkit.file_modes import from_go
from protos.buildkit.files_pb2 import Packet, Stat

_OPEN_LIMIT = 64
_NEW_FILE = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC


class BadListing(InvalidArgument):
    """The client's list of files breaks a rule: a path that leads elsewhere, or out of order."""

    def __init__(self, path: bytes, why: str) -> None:
        super().__init__(f"invalid path in the build context: {os.fsdecode(path)!r}: {why}")


class _Wanted(NamedTuple):
    """A file whose content was asked for."""

    path: bytes
    mode: int
    times: tuple[int, int]
    attributes: dict[str, bytes] | None


class _Directory:
    """A directory that the list is in: its names in the copy, as far as they are not passed yet."""

    __slots__ = ("last", "names", "prefix", "times")

    def __init__(
        self, prefix: bytes, names: list[bytes], times: tuple[int, int] | None = None
    ) -> None:
        self.prefix = prefix
        self.names = sorted(names, reverse=True)
        self.times = times
        self.last = b""


class FolderSync:
    """Takes the client's packets and makes `root` what they say. Blocks: for threads.

    Everything belongs to the owner of `root`, whatever the client says. A file that is as it was
    keeps its inode; one that changed gets a new one, since layers may have the old one under names
    of their own. Whatever moment this ends at, the next one puts the folder right: a file gets the
    client's time last.
    """

    def __init__(self, root: bytes) -> None:
        self._root = root + b"/"
        found = os.stat(root)
        # None for our own, which new files have already: a call less for each.
        owner = found.st_uid, found.st_gid
        self._owner = None if owner == (os.geteuid(), os.getegid()) else owner
        self._within = [_Directory(b"", os.listdir(root))]
        self._next = 0
        self._is_listed = False
        self._wanted: dict[int, _Wanted] = {}
        self._open: dict[int, int] = {}
        self._links: list[tuple[bytes, bytes]] = []
        self._times: list[tuple[bytes, tuple[int, int]]] = []
        self.is_complete = False
        self.received = 0

    def take(self, messages: Sequence[bytes]) -> list[bytes]:
        """Act on packets; return those to answer with.

        Errors:  InvalidArgument for what the client may not send, and for its own errors; OSError.
        """
        answers: list[bytes] = []
        for message in messages:
            try:
                packet = Packet.FromString(message)
            except DecodeError as error:
                raise InvalidArgument(f"the client sent a packet that is none: {error}") from error
            match packet.type:
                case Packet.PACKET_DATA:
                    self._write(packet.ID, packet.data)
                case Packet.PACKET_STAT if packet.HasField("stat"):
                    if self._list(packet.stat):
                        asking = Packet(type=Packet.PACKET_REQ, ID=self._next)
                        answers.append(asking.SerializeToString())
                    self._next += 1
                case Packet.PACKET_STAT:
                    while self._within:
                        self._leave()
                    self._is_listed = True
                case Packet.PACKET_ERR:
                    raise InvalidArgument(packet.data.decode(errors="replace"))
        if self._is_listed and not self._wanted and not self.is_complete:
            self._finish()
            self.is_complete = True
            answers.append(Packet(type=Packet.PACKET_FIN).SerializeToString())
        return answers

    def close(self) -> None:
        """Let go of files that were not received whole."""
        while self._open:
            os.close(self._open.popitem()[1])

    def _list(self, entry: Stat) -> bool:
        """Take the next entry of the list; return whether its content is wanted."""
        path = entry.path
        directory, name = self._place(path)
        old = self._old(directory, name)
        full = self._root + path
        mode = from_go(entry.mode)
        if entry.linkname and stat.S_ISREG(mode):
            self._links.append((entry.linkname, path))
            return False
        if old is not None and stat.S_IFMT(old.st_mode) != stat.S_IFMT(mode):
            _remove(full)
            old = None
        if stat.S_ISREG(mode):
            if _is_same(old, entry, mode):
                return False
            times = (entry.modTime, entry.modTime)
            attributes = dict(entry.xattrs) or None
            self._wanted[self._next] = _Wanted(full, mode, times, attributes)
            return True
        if stat.S_ISDIR(mode):
            self._enter(entry, mode, old)
        elif not stat.S_ISSOCK(mode):
            _make_other(full, entry, mode, old, self._owner)
        return False

    def _place(self, path: bytes) -> tuple[_Directory, bytes]:
        """Return the directory that an entry is in, and its name there. Errors: BadListing."""
        if not self._within:
            raise BadListing(path, "it comes after the end of the list")
        while not path.startswith(self._within[-1].prefix):
            self._leave()
        directory = self._within[-1]
        name = path[len(directory.prefix) :]
        if name in {b"", b".", b".."} or b"/" in name or b"\0" in name:
            raise BadListing(path, "it is not in a directory that was listed before it")
        if name <= directory.last:
            raise BadListing(path, "it is out of order")
        directory.last = name
        return directory, name

    def _old(self, directory: _Directory, name: bytes) -> os.stat_result | None:
        """Return what the copy has by this name; what it has before it is listed no more."""
        names = directory.names
        while names and names[-1] < name:
            _remove(self._root + directory.prefix + names.pop())
        if not names or names[-1] != name:
            return None
        names.pop()
        return os.lstat(self._root + directory.prefix + name)

    def _enter(self, entry: Stat, mode: int, old: os.stat_result | None) -> None:
        full = self._root + entry.path
        if old is None:
            os.mkdir(full)
            if self._owner:
                os.chown(full, *self._owner)
        if old is None or old.st_mode != mode:
            os.chmod(full, stat.S_IMODE(mode))
        _set_attributes(full, entry.xattrs)
        names = [] if old is None else os.listdir(full)
        times = (entry.modTime, entry.modTime)
        self._within.append(_Directory(entry.path + b"/", names, times))

    def _leave(self) -> None:
        directory = self._within.pop()
        for name in directory.names:
            _remove(self._root + directory.prefix + name)
        if directory.times is not None:
            # Set in the end: what is written into a directory changes its time.
            self._times.append((self._root + directory.prefix, directory.times))

    def _write(self, number: int, data: bytes) -> None:
        """Take a piece of a file; an empty one ends it."""
        wanted = self._wanted.get(number)
        if wanted is None:
            raise InvalidArgument("the client sent a file that was not asked for")
        file = self._open.get(number)
        if file is None:
            if len(self._open) >= _OPEN_LIMIT:
                raise InvalidArgument("the client sends too many files at a time")
            file = self._open[number] = _new_file(wanted.path)
        if data:
            self.received += len(data)
            written = os.write(file, data)
            while written < len(data):
                written += os.write(file, data[written:])
            return
        del self._open[number], self._wanted[number]
        try:
            if self._owner:
                os.fchown(file, *self._owner)
            os.fchmod(file, stat.S_IMODE(wanted.mode))
            if wanted.attributes:
                _set_attributes(file, wanted.attributes)
            os.utime(file, ns=wanted.times)
        finally:
            os.close(file)

    def _finish(self) -> None:
        for target, path in self._links:
            self._link(target, path)
        for path, times in self._times:
            # What is known of a directory holds until its own time of change is another.
            if os.lstat(path).st_mtime_ns != times[1]:
                os.utime(path, ns=times)

    def _link(self, target: bytes, path: bytes) -> None:
        """Make a hard link to another file of the list. Errors: BadListing."""
        origin = self._file(target)
        if origin is None:
            raise BadListing(path, "it is a hard link to no file of the list")
        full = self._root + path
        with suppress(FileNotFoundError):
            if os.path.samestat(origin, os.lstat(full)):
                return
            _remove(full)
        os.link(self._root + target, full, follow_symlinks=False)

    def _file(self, path: bytes) -> os.stat_result | None:
        """Return a file of the copy, which has nothing but what was listed by now."""
        found = None
        parts = path.split(b"/")
        for end, name in enumerate(parts, 1):
            if name in {b"", b".", b".."} or b"\0" in name:
                return None
            try:
                found = os.lstat(self._root + b"/".join(parts[:end]))
            except FileNotFoundError:
                return None
            if not (stat.S_ISREG if end == len(parts) else stat.S_ISDIR)(found.st_mode):
                return None
        return found


def _is_same(old: os.stat_result | None, entry: Stat, mode: int) -> bool:
    """Tell whether a file of the copy is the client's still."""
    return old is not None and (old.st_size, old.st_mtime_ns, old.st_mode) == (
        entry.size,
        entry.modTime,
        mode,
    )


def _make_other(
    path: bytes,
    entry: Stat,
    mode: int,
    old: os.stat_result | None,
    owner: tuple[int, int] | None,
) -> None:
    """Make a symbolic link, a pipe or a device, unless it is there."""
    is_link = stat.S_ISLNK(mode)
    if old is not None:
        if is_link and old.st_mtime_ns == entry.modTime and os.readlink(path) == entry.linkname:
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


def _new_file(path: bytes) -> int:
    try:
        return os.open(path, _NEW_FILE, 0o600)
    except FileExistsError:
        os.unlink(path)
        return os.open(path, _NEW_FILE, 0o600)


def _remove(path: bytes) -> None:
    try:
        os.unlink(path)
    except IsADirectoryError:
        delete_tree(Path(os.fsdecode(path)))


def _set_attributes(place: bytes | int, attributes: Mapping[str, bytes]) -> None:
    """Set extended attributes, but for those that mean something to this machine alone."""
    for name, value in attributes.items():
        if name == "security.capability" or name.startswith("user."):
            with suppress(OSError):
                os.setxattr(place, name, value)
