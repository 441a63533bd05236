"""A few small files of a client's folder, read into memory."""

from __future__ import annotations

import posixpath
import stat
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing

from google.protobuf.message import DecodeError

from api.errors import InvalidArgument
from engine.builder.buildkit.file_modes import from_go
from engine.builder.buildkit.http2.call import Call
from engine.builder.client import SMALL_FILE_BYTES
from protos.buildkit.files_pb2 import Packet, Stat

_LINKS_LIMIT = 40


async def read_files(call: Call, paths: Sequence[str]) -> dict[str, bytes]:
    """Return files by path, links followed; those that are missing are left out.

    `call` is a transfer that lists them and what links lead to.
    Errors:  InvalidArgument (too large, or the client's own error), Unavailable.
    """
    async with aclosing(_packets(call)) as packets:
        listing = Listing()
        async for packet in packets:
            if not packet.HasField("stat"):
                break
            listing.add(packet.stat)
        numbers = {path: number for path in paths if (number := listing.find(path)) is not None}
        contents: dict[int, list[bytes]] = {number: [] for number in numbers.values()}
        for number in contents:
            call.post(Packet(type=Packet.PACKET_REQ, ID=number).SerializeToString())
        await _receive(packets, contents)
        call.post(Packet(type=Packet.PACKET_FIN).SerializeToString())
        async for _ in packets:
            pass
    return {path: b"".join(contents[number]) for path, number in numbers.items()}


class Listing:
    """Entries of a folder by path, as far as they matter for finding files."""

    def __init__(self) -> None:
        self._count = 0
        self._files: dict[str, int] = {}
        self._links: dict[str, str] = {}

    def add(self, entry: Stat) -> None:
        """Take the next entry."""
        path, mode = _text(entry.path), from_go(entry.mode)
        if stat.S_ISLNK(mode):
            self._links[path] = _text(entry.linkname)
        elif stat.S_ISREG(mode):
            self._files[path] = self._files.get(_text(entry.linkname), self._count)
        self._count += 1

    def find(self, path: str) -> int | None:
        """Return the number of the file that a path leads to; links stay inside of the folder."""
        path = _clean(path)
        for _ in range(_LINKS_LIMIT):
            if path in self._files:
                return self._files[path]
            link = next((each for each in _with_parents(path) if each in self._links), None)
            if link is None:
                return None
            target = posixpath.join("/", posixpath.dirname(link), self._links[link])
            path = _clean(target + path[len(link) :])
        return None


async def _receive(packets: AsyncGenerator[Packet, None], contents: dict[int, list[bytes]]) -> None:
    missing, size = len(contents), 0
    while missing:
        packet = await anext(packets, None)
        if packet is None:
            raise InvalidArgument("the client ended the transfer of a file too early")
        if packet.type == Packet.PACKET_DATA and packet.ID in contents:
            contents[packet.ID].append(packet.data)
            missing -= not packet.data
            size += len(packet.data)
            if size > SMALL_FILE_BYTES:
                raise InvalidArgument(f"a file of the build has more than {SMALL_FILE_BYTES} bytes")


async def _packets(call: Call) -> AsyncGenerator[Packet, None]:
    while messages := await call.receive():
        for message in messages:
            try:
                packet = Packet.FromString(message)
            except DecodeError as error:
                raise InvalidArgument("the client sent a packet that is none") from error
            if packet.type == Packet.PACKET_ERR:
                raise InvalidArgument(packet.data.decode(errors="replace"))
            yield packet


def _with_parents(path: str) -> list[str]:
    parts = path.split("/")
    return ["/".join(parts[:end]) for end in range(1, len(parts) + 1)]


def _clean(path: str) -> str:
    return posixpath.normpath(f"/{path}").lstrip("/")


def _text(name: bytes) -> str:
    return name.decode(errors="surrogateescape")
