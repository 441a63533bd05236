"""Send a directory's files to a folder of the client."""

from __future__ import annotations

import asyncio
import os
import stat
from collections import deque
from collections.abc import Iterator
from pathlib import Path

from google.protobuf.message import DecodeError

from api.errors import InvalidArgument
from engine.builder.buildkit.file_modes import to_go
from engine.builder.buildkit.http2.call import Call
from process.notifier import Notifier
from process.tasks import cancel, finish_in_thread
from protos.buildkit.files_pb2 import Packet, Stat

_PIECE_BYTES = 32 << 10
_BATCH_BYTES = 512 << 10


async def send_directory(call: Call, root: Path, folder: str = "") -> None:
    """Send the list of files, then those that the client asks for; return once it has all.

    folder: where the client is to put them, if not at the top.
    Errors:  InvalidArgument with the client's own words, Unavailable.
    """
    files = DirectorySender(os.fsencode(root), os.fsencode(folder))
    news = Notifier()
    sending = asyncio.create_task(_send(call, files, news))
    try:
        while messages := await call.receive():
            for message in messages:
                packet = _decoded(message)
                if packet.type == Packet.PACKET_REQ:
                    files.asked.append(packet.ID)
                elif packet.type == Packet.PACKET_FIN:
                    files.is_over = True
                elif packet.type == Packet.PACKET_ERR:
                    raise InvalidArgument(packet.data.decode(errors="replace"))
            news.notify()
            if sending.done():
                await sending
        await sending
    finally:
        await cancel(sending)


async def _send(call: Call, folder: DirectorySender, news: Notifier) -> None:
    entries = folder.entries()
    while batch := await finish_in_thread(_take, entries):
        await call.send(*batch)
    await call.send(Packet(type=Packet.PACKET_STAT).SerializeToString())
    contents = folder.contents()
    while not folder.is_over or folder.asked:
        if not folder.asked:
            await news.wait()
        while batch := await finish_in_thread(_take, contents):
            await call.send(*batch)
        contents = folder.contents()
    call.post(Packet(type=Packet.PACKET_FIN).SerializeToString())
    call.finish()


def _take(packets: Iterator[bytes]) -> list[bytes]:
    """Return the next packets, about as many as one change of thread is worth."""
    found, size = [], 0
    for packet in packets:
        found.append(packet)
        size += len(packet)
        if size >= _BATCH_BYTES:
            break
    return found


def _decoded(message: bytes) -> Packet:
    try:
        return Packet.FromString(message)
    except DecodeError as error:
        raise InvalidArgument("the client sent a packet that is none") from error


class DirectorySender:
    """A directory as packets, with `folder` above it. Its iterators block: they are for threads."""

    def __init__(self, top: bytes, folder: bytes = b"") -> None:
        self._top = top
        self._folder = folder
        self._files: list[bytes] = []  # paths by number, b"" for what has no content
        self._seen: dict[tuple[int, int], bytes] = {}
        self.asked: deque[int] = deque()
        self.is_over = False

    def entries(self) -> Iterator[bytes]:
        """Yield a packet for each entry: a directory, what is in it, the next."""
        if self._folder:
            yield Packet(stat=self._entry(b"")).SerializeToString()
        within = [(b"", sorted(os.listdir(self._top), reverse=True))]
        while within:
            prefix, names = within[-1]
            if not names:
                within.pop()
                continue
            path = prefix + names.pop()
            entry = self._entry(path)
            yield Packet(stat=entry).SerializeToString()
            if entry.mode & to_go(stat.S_IFDIR):
                full = os.path.join(self._top, path)
                within.append((path + b"/", sorted(os.listdir(full), reverse=True)))

    def contents(self) -> Iterator[bytes]:
        """Yield the pieces of the files that are asked for, an empty one after each file."""
        while self.asked:
            number = self.asked.popleft()
            if number >= len(self._files) or not self._files[number]:
                raise InvalidArgument("the client asked for a file that there is not")
            with open(self._files[number], "rb", buffering=0) as file:
                while data := file.read(_PIECE_BYTES):
                    yield _piece(number, data)
            yield _piece(number, b"")

    def _entry(self, path: bytes) -> Stat:
        full = os.path.join(self._top, path)
        found = os.lstat(full)
        name = b"/".join(filter(None, (self._folder, path)))
        entry = Stat(
            path=name,
            mode=to_go(found.st_mode),
            uid=found.st_uid,
            gid=found.st_gid,
            modTime=found.st_mtime_ns,
        )
        content = b""
        if stat.S_ISLNK(found.st_mode):
            entry.linkname = os.readlink(full)
        elif stat.S_ISREG(found.st_mode):
            first = self._seen.setdefault((found.st_dev, found.st_ino), name)
            if first == name:
                entry.size, content = found.st_size, full
            else:
                entry.linkname = first
        elif not stat.S_ISDIR(found.st_mode):
            entry.devmajor, entry.devminor = os.major(found.st_rdev), os.minor(found.st_rdev)
        self._files.append(content)
        return entry


def _piece(number: int, data: bytes) -> bytes:
    return Packet(type=Packet.PACKET_DATA, ID=number, data=data).SerializeToString()
