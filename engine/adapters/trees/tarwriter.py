"""Write a tar: ustar headers, with PAX records only for values that do not fit.

The output is reproducible: it uses whole seconds and fixed-width numbers, and omits user names.
Source:  POSIX.1-2008 pax; xattrs use SCHILY.xattr records, which all container tools support.
"""

from __future__ import annotations

import os
import struct

BLOCK = 512
REGULAR, HARD_LINK, SYMLINK, CHAR, BLOCK_DEVICE, DIRECTORY, FIFO = b"0", b"1", b"2", b"3", b"4", b"5", b"6"  # fmt: skip  # noqa: E501 one row of the standard's table

_HEADER = struct.Struct("100s8s8s8s12s12s8s1s100s8s32s32s8s8s155s12x")
_BLANK_CHECKSUM = b" " * 8
_MAX_ID = 0o7777777
_MAX_SIZE = 0o77777777777
_NAME_BYTES = 100
_BUFFER_BYTES = 256 << 10


class TarMember:
    """The header of one tar entry. `mtime_s` is in seconds since the epoch."""

    __slots__ = (
        "device", "gid", "kind", "link", "mode", "mtime_s", "name", "size", "uid", "xattrs",
    )  # fmt: skip

    def __init__(self, name: bytes, kind: bytes, info: os.stat_result) -> None:
        self.name = name
        self.kind = kind
        self.mode = info.st_mode & 0o7777
        self.uid = info.st_uid
        self.gid = info.st_gid
        self.mtime_s = info.st_mtime_ns // 1_000_000_000
        self.size = 0
        self.link = b""
        self.device = (0, 0)
        self.xattrs: dict[str, bytes] = {}


def encode_header(member: TarMember) -> bytes:
    """Return a member's header blocks, including any PAX extended header."""
    records = b""
    name, link = member.name, member.link
    if len(name) > _NAME_BYTES:
        records += _encode_pax_record(b"path", name)
    if len(link) > _NAME_BYTES:
        records += _encode_pax_record(b"linkpath", link)
    records += _encode_overflow_records(member)
    for key, value in member.xattrs.items():
        records += _encode_pax_record(b"SCHILY.xattr." + os.fsencode(key), value)
    header = _pack_header(member)
    if not records:
        return header
    pax_header = _pack_pax_header(len(records))
    return pax_header + records + bytes(-len(records) % BLOCK) + header


def _encode_overflow_records(member: TarMember) -> bytes:
    records = b""
    if member.uid > _MAX_ID:
        records += _encode_pax_record(b"uid", b"%d" % member.uid)
    if member.gid > _MAX_ID:
        records += _encode_pax_record(b"gid", b"%d" % member.gid)
    if member.size > _MAX_SIZE:
        records += _encode_pax_record(b"size", b"%d" % member.size)
    if not 0 <= member.mtime_s <= _MAX_SIZE:
        records += _encode_pax_record(b"mtime", b"%d" % member.mtime_s)
    return records


def _pack_header(member: TarMember) -> bytes:
    major, minor = member.device
    return _with_checksum(
        _HEADER.pack(
            member.name[:_NAME_BYTES],
            b"%07o" % member.mode,
            b"%07o" % (member.uid if member.uid <= _MAX_ID else 0),
            b"%07o" % (member.gid if member.gid <= _MAX_ID else 0),
            b"%011o" % (member.size if member.size <= _MAX_SIZE else 0),
            b"%011o" % (member.mtime_s if 0 <= member.mtime_s <= _MAX_SIZE else 0),
            _BLANK_CHECKSUM,
            member.kind,
            member.link[:_NAME_BYTES],
            b"ustar\x0000",
            b"",
            b"",
            b"%07o" % major,
            b"%07o" % minor,
            b"",
        )
    )


def _pack_pax_header(size: int) -> bytes:
    return _with_checksum(
        _HEADER.pack(
            b"PaxHeaders.0/more", b"%07o" % 0o644, b"%07o" % 0, b"%07o" % 0, b"%011o" % size,
            b"%011o" % 0, _BLANK_CHECKSUM, b"x", b"", b"ustar\x0000", b"", b"", b"%07o" % 0,
            b"%07o" % 0, b"",
        )
    )  # fmt: skip


def _with_checksum(header: bytes) -> bytes:
    """Fill in the checksum field, which is bytes 148 to 155 of a header."""
    return header[:148] + b"%06o\0 " % sum(header) + header[156:]


def _encode_pax_record(key: bytes, value: bytes) -> bytes:
    """Return a PAX record, which begins with its own length in decimal."""
    body_length = len(key) + len(value) + 3
    length = body_length + len(str(body_length))
    length = body_length + len(str(length))
    return b"%d %s=%s\n" % (length, key, value)


class SizeLimitExceeded(Exception):
    """The content is too large to build in memory."""


class TarWriter:
    """Writes tar members to a descriptor; buffers small ones, and uses sendfile for large files."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._buffer = bytearray()

    def add(self, member: TarMember) -> None:
        """Write a member's header. Any content must be written next."""
        self._buffer += encode_header(member)
        if len(self._buffer) >= _BUFFER_BYTES:
            self.flush()

    def add_file(self, member: TarMember, descriptor: int) -> None:
        """Write a member's header, followed by exactly `member.size` bytes from an open file.

        If the file changes size during the copy, its content is padded with zeros or truncated.
        """
        self.add(member)
        size = member.size
        if size <= _BUFFER_BYTES:
            content = os.read(descriptor, size) if size else b""
            while len(content) < size and (more := os.read(descriptor, size - len(content))):
                content += more
            self._buffer += content + bytes(size - len(content) + (-size % BLOCK))
        else:
            self.flush()
            self._sendfile(descriptor, size)
            self._buffer += bytes(-size % BLOCK)
        if len(self._buffer) >= _BUFFER_BYTES:
            self.flush()

    def finish(self) -> None:
        """Write the end-of-archive marker, and flush."""
        self._buffer += bytes(2 * BLOCK)
        self.flush()

    def flush(self) -> None:
        """Write the buffered members."""
        view = memoryview(self._buffer)
        while view:
            view = view[os.write(self._descriptor, view) :]
        self._buffer = bytearray()

    def _sendfile(self, descriptor: int, size: int) -> None:
        sent = 0
        while sent < size:
            try:
                count = os.sendfile(self._descriptor, descriptor, sent, min(size - sent, 1 << 30))
            except BrokenPipeError:
                raise
            except OSError:
                count = self._copy(descriptor, sent, size - sent)
            if count == 0:
                self._write_zeros(size - sent)
                return
            sent += count

    def _copy(self, descriptor: int, offset: int, limit: int) -> int:
        """Copy a chunk through memory, for file systems that do not support sendfile."""
        content = memoryview(os.pread(descriptor, min(limit, 1 << 20), offset))
        count = len(content)
        while content:
            content = content[os.write(self._descriptor, content) :]
        return count

    def _write_zeros(self, size: int) -> None:
        zeros = bytes(min(size, 1 << 20))
        while size:
            size -= os.write(self._descriptor, zeros[: min(size, len(zeros))])


class MemoryTarWriter(TarWriter):
    """Builds a tar in memory, and raises `SizeLimitExceeded` if it exceeds `limit` bytes."""

    def __init__(self, limit: int) -> None:
        super().__init__(-1)
        self._limit = limit
        self._written = bytearray()

    def add_file(self, member: TarMember, descriptor: int) -> None:
        """Write a member with its content, unless it is too large."""
        if len(self._written) + member.size > self._limit:
            raise SizeLimitExceeded
        super().add_file(member, descriptor)

    def flush(self) -> None:
        """Move the buffered members to the in-memory tar."""
        self._written += self._buffer
        self._buffer = bytearray()
        if len(self._written) > self._limit:
            raise SizeLimitExceeded

    def content(self) -> bytes:
        """Return the whole tar."""
        self.finish()
        return bytes(self._written)
