"""Receive a build context or individual files from a client over fsutil's DiffCopy protocol."""

from __future__ import annotations

import asyncio
import errno
import os
import posixpath
import stat
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from pathlib import Path
from typing import TypeVar

from google.protobuf.message import DecodeError

from engine.builder.buildkit.file_modes import from_go_mode
from engine.builder.buildkit.file_sync import DirectorySync
from engine.builder.client import MAX_SMALL_FILE_BYTES
from protos.buildkit.files_pb2 import Packet, Stat
from skep.api.errors import Internal, InvalidArgument, NoSpaceLeft, Unavailable
from skep.process.tasks import finish_in_thread
from skep.transport.h2.call import Call

T = TypeVar("T")

# Long transfers pause briefly between reads to build larger batches, because handing a few
# packets to a thread costs more than processing them.
_BATCH_AFTER_PACKETS = 500
_FULL_BATCH_BYTES = 512 << 10
_BATCH_DELAY_S = 0.003

_MAX_SYMLINKS = 40


async def receive_directory(call: Call, root: Path, progress: Callable[[int], None]) -> None:
    """Sync `root` with the client's directory; report the total bytes received to `progress`.

    A thread writes to disk while more packets arrive. Each batch holds all packets that arrived
    during the previous write, which reduces thread switches when there are many small files.

    Errors:  InvalidArgument (invalid path or client-reported error), Unavailable, NoSpaceLeft.
    """
    sync = await _run_in_thread(lambda: DirectorySync(os.fsencode(root)))
    packet_count = 0
    try:
        while messages := await call.receive():
            replies = await _run_in_thread(lambda: sync.process(messages))
            call.send_nowait(*replies)
            progress(sync.received_bytes)
            packet_count += len(messages)
            if packet_count > _BATCH_AFTER_PACKETS and sum(map(len, messages)) < _FULL_BATCH_BYTES:
                await asyncio.sleep(_BATCH_DELAY_S)
    finally:
        await _run_in_thread(sync.close)
    if not sync.is_complete:
        raise Unavailable("the client ended the transfer of the build context too early")


async def _run_in_thread(work: Callable[[], T]) -> T:
    """Run blocking work in a thread. If cancelled, wait for the work to close its files."""
    try:
        return await finish_in_thread(work)
    except OSError as error:
        if error.errno in {errno.ENOSPC, errno.EDQUOT}:
            raise NoSpaceLeft("the copy of the build context") from error
        raise Internal(f"cannot write the build context: {error}") from error


async def read_files(call: Call, paths: Sequence[str]) -> dict[str, bytes]:
    """Return file contents by path, following symlinks. Missing files are omitted.

    `call` is a DiffCopy transfer that lists the files and the targets of their symlinks.

    Errors:  InvalidArgument (files too large, or a client-reported error), Unavailable.
    """
    async with aclosing(_read_packets(call)) as packets:
        listing = _FileList()
        async for packet in packets:
            if not packet.HasField("stat"):  # marks the end of the list
                break
            listing.add(packet.stat)
        file_ids = {path: file_id for path in paths if (file_id := listing.find(path)) is not None}
        contents: dict[int, list[bytes]] = {file_id: [] for file_id in file_ids.values()}
        for file_id in contents:
            call.send_nowait(Packet(type=Packet.PACKET_REQ, ID=file_id).SerializeToString())
        await _receive_contents(packets, contents)
        call.send_nowait(Packet(type=Packet.PACKET_FIN).SerializeToString())
        async for _ in packets:
            pass
    return {path: b"".join(contents[file_id]) for path, file_id in file_ids.items()}


class _FileList:
    """The regular files and symlinks of a transfer's file list."""

    def __init__(self) -> None:
        self._next_id = 0
        self._files: dict[str, int] = {}
        self._links: dict[str, str] = {}

    def add(self, entry: Stat) -> None:
        """Add the next entry of the list."""
        path, mode = _decode_path(entry.path), from_go_mode(entry.mode)
        if stat.S_ISLNK(mode):
            self._links[path] = _decode_path(entry.linkname)
        elif stat.S_ISREG(mode):
            # A hard link shares the file ID of its target.
            self._files[path] = self._files.get(_decode_path(entry.linkname), self._next_id)
        self._next_id += 1

    def find(self, path: str) -> int | None:
        """Return the file ID that a path resolves to. Symlinks cannot leave the directory."""
        path = _clean_path(path)
        for _ in range(_MAX_SYMLINKS):
            if path in self._files:
                return self._files[path]
            link = next((prefix for prefix in _list_prefixes(path) if prefix in self._links), None)
            if link is None:
                return None
            target = posixpath.join("/", posixpath.dirname(link), self._links[link])
            path = _clean_path(target + path[len(link) :])
        return None


async def _receive_contents(
    packets: AsyncGenerator[Packet, None], contents: dict[int, list[bytes]]
) -> None:
    remaining_files, size = len(contents), 0
    while remaining_files:
        packet = await anext(packets, None)
        if packet is None:
            raise InvalidArgument("the client ended the transfer of a file too early")
        if packet.type == Packet.PACKET_DATA and packet.ID in contents:
            contents[packet.ID].append(packet.data)
            if not packet.data:  # marks the end of a file
                remaining_files -= 1
            size += len(packet.data)
            if size > MAX_SMALL_FILE_BYTES:
                raise InvalidArgument(
                    f"the requested files are larger than {MAX_SMALL_FILE_BYTES} bytes"
                )


async def _read_packets(call: Call) -> AsyncGenerator[Packet, None]:
    while messages := await call.receive():
        for message in messages:
            yield decode_packet(message)


def decode_packet(message: bytes) -> Packet:
    """Decode a DiffCopy packet. Errors: InvalidArgument (malformed or error packet)."""
    try:
        packet = Packet.FromString(message)
    except DecodeError as error:
        raise InvalidArgument("the client sent a malformed packet") from error
    if packet.type == Packet.PACKET_ERR:
        raise InvalidArgument(packet.data.decode(errors="replace"))
    return packet


def _list_prefixes(path: str) -> list[str]:
    parts = path.split("/")
    return ["/".join(parts[:end]) for end in range(1, len(parts) + 1)]


def _clean_path(path: str) -> str:
    return posixpath.normpath(f"/{path}").lstrip("/")


def _decode_path(name: bytes) -> str:
    return name.decode(errors="surrogateescape")
