"""Update the node's copy of a client's directory, comparing files by their hashes.

<cache directory>/files/   the copy
<cache directory>/hashes   the hash, size and mtime of each file whose content was verified

A hash is compared only with the file at the same path in the same copy, so knowing a hash gives no
access to other files.
"""

from __future__ import annotations

import hashlib
import os
import stat
from collections import deque
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from engine.builder.buildkit.file_modes import to_go_mode
from engine.builder.buildkit.file_sync import DirectorySync, InvalidFileList
from protos.buildkit.files_pb2 import Packet, Stat
from skep.api.errors import InvalidArgument
from skep.api.types.deploys.stack_builds import ContextEntry
from skep.process.atomic_files import replace_file_unsynced

_Hashes = dict[bytes, tuple[bytes, int, int]]

_FILE_TYPES: Final = (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK)
_MAX_PATH_BYTES: Final = 3800  # leaves room for the copy's own path within PATH_MAX
_MAX_INT64: Final = 2**63 - 1


class ContextCopy:
    """Call `compare`, then `write` until `is_complete`, and always `close`. All of them block."""

    def __init__(self, directory: Path, entries: Sequence[ContextEntry]) -> None:
        self.root = directory / "files"
        self._hashes_file = directory / "hashes"
        self._entries = entries
        self._verified: _Hashes = {}
        self._missing: deque[int] = deque()
        self._hash = hashlib.sha256()
        self._received_bytes = 0
        self._sync: DirectorySync | None = None

    @property
    def is_complete(self) -> bool:
        """Whether all missing files have arrived."""
        return not self._missing

    def compare(self) -> list[int]:
        """Apply the list of entries, and return the positions of the files that must be sent.

        Errors:  InvalidArgument, OSError.
        """
        known = self._take_hashes()
        contents = {entry.Path: entry.Content for entry in self._entries}

        def is_unchanged(existing: os.stat_result | None, listed: Stat, mode: int) -> bool:
            if existing is None or existing.st_mode != mode:
                return False
            state = contents[listed.path], existing.st_size, existing.st_mtime_ns
            if known.get(listed.path) == state:
                self._verified[listed.path] = state
            return listed.path in self._verified

        if not self.root.exists():
            owner = self.root.parent.stat()
            self.root.mkdir()
            os.chown(self.root, owner.st_uid, owner.st_gid)
        self.root.chmod(0o755)
        self._sync = DirectorySync(os.fsencode(self.root), is_unchanged)
        end = Packet(type=Packet.PACKET_STAT).SerializeToString()
        replies = map(Packet.FromString, self._sync.process([*map(_to_packet, self._entries), end]))
        self._missing.extend(reply.ID for reply in replies if reply.type == Packet.PACKET_REQ)
        return [*self._missing]

    def write(self, chunks: Sequence[bytes]) -> None:
        """Append chunks to the missing files, in order. Errors: InvalidArgument, OSError."""
        assert self._sync is not None
        for data in chunks:
            if self.is_complete:
                raise InvalidArgument("the client sent a file that was not requested")
            index = self._missing[0]
            entry = self._entries[index]
            self._hash.update(data)
            self._received_bytes += len(data)
            is_wrong = not data and self._hash.digest() != entry.Content
            if is_wrong or self._received_bytes > entry.Size:
                raise InvalidArgument(
                    f"{entry.Path.decode(errors='replace')} changed while it was sent: deploy "
                    "again, or add it to .dockerignore"
                )
            packet = Packet(type=Packet.PACKET_DATA, ID=index, data=data)
            self._sync.process([packet.SerializeToString()])
            if not data:
                self._verified[entry.Path] = entry.Content, entry.Size, entry.ModifiedNs
                self._missing.popleft()
                self._hash, self._received_bytes = hashlib.sha256(), 0

    def close(self) -> None:
        """Record the verified files, so that they are kept even after an interrupted upload."""
        if self._sync is not None:
            self._sync.close()
            content = msgspec.msgpack.encode(self._verified)
            temporary = self._hashes_file.with_suffix(".new")
            replace_file_unsynced(self._hashes_file, content, temporary=temporary)

    def _take_hashes(self) -> _Hashes:
        """Read the hashes and delete their file, so that a crash cannot leave outdated ones."""
        try:
            content = self._hashes_file.read_bytes()
            self._hashes_file.unlink()
            return msgspec.msgpack.decode(content, type=_Hashes)
        except (FileNotFoundError, msgspec.MsgspecError):
            return {}


def _to_packet(entry: ContextEntry) -> bytes:
    """Convert an entry for `DirectorySync`, which checks the path. Errors: InvalidArgument."""
    if not 0 <= entry.Mode <= 0o177777 or stat.S_IFMT(entry.Mode) not in _FILE_TYPES:
        raise InvalidFileList(entry.Path[:200], "it is not a file, a directory or a link")
    if len(entry.Path) > _MAX_PATH_BYTES:
        raise InvalidFileList(entry.Path[:200], "it is too long")
    target = entry.Content if stat.S_ISLNK(entry.Mode) else b""
    if b"\0" in target or not 0 <= entry.Size <= _MAX_INT64 or abs(entry.ModifiedNs) > _MAX_INT64:
        raise InvalidFileList(entry.Path, "its size, time or target is invalid")
    listed = Stat(
        path=entry.Path,
        mode=to_go_mode(entry.Mode),
        size=entry.Size,
        modTime=entry.ModifiedNs,
        linkname=target,
    )
    return Packet(type=Packet.PACKET_STAT, stat=listed).SerializeToString()
