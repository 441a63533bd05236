"""Send a directory to the client: the sending side of fsutil's DiffCopy protocol."""

from __future__ import annotations

import asyncio
import os
import stat
from collections import deque
from collections.abc import Iterator
from pathlib import Path

from engine.builder.buildkit.file_modes import to_go_mode
from engine.builder.buildkit.receive_files import decode_packet
from protos.buildkit.files_pb2 import Packet, Stat
from skep.api.errors import InvalidArgument
from skep.process.notifier import Notifier
from skep.process.tasks import cancel, finish_in_thread
from skep.transport.h2.call import Call

_CHUNK_BYTES = 32 << 10
_BATCH_BYTES = 512 << 10


async def send_directory(call: Call, root: Path, subdirectory: str = "") -> None:
    """Send the file list, then serve the client's file requests until the transfer completes.

    The client writes the files to `subdirectory`, if that is given.

    Errors:  InvalidArgument (an error that the client reports), Unavailable.
    """
    sender = DirectorySender(os.fsencode(root), os.fsencode(subdirectory))
    wakeup = Notifier()
    send_task = asyncio.create_task(_send(call, sender, wakeup))
    try:
        while messages := await call.receive():
            for message in messages:
                packet = decode_packet(message)
                if packet.type == Packet.PACKET_REQ:
                    sender.requested.append(packet.ID)
                elif packet.type == Packet.PACKET_FIN:
                    sender.is_finished = True
            wakeup.notify()
            if send_task.done():
                await send_task
        await send_task
    finally:
        await cancel(send_task)


async def _send(call: Call, sender: DirectorySender, wakeup: Notifier) -> None:
    stat_packets = sender.iter_stat_packets()
    while batch := await finish_in_thread(_next_batch, stat_packets):
        await call.send(*batch)
    await call.send(Packet(type=Packet.PACKET_STAT).SerializeToString())
    data_packets = sender.iter_data_packets()
    while not sender.is_finished or sender.requested:
        if not sender.requested:
            await wakeup.wait()
        while batch := await finish_in_thread(_next_batch, data_packets):
            await call.send(*batch)
        data_packets = sender.iter_data_packets()
    call.send_nowait(Packet(type=Packet.PACKET_FIN).SerializeToString())
    call.finish()


def _next_batch(packets: Iterator[bytes]) -> list[bytes]:
    """Return the next batch of packets, large enough to be worth a thread switch."""
    batch, size = [], 0
    for packet in packets:
        batch.append(packet)
        size += len(packet)
        if size >= _BATCH_BYTES:
            break
    return batch


class DirectorySender:
    """Encodes a directory as DiffCopy packets, with `subdirectory` prepended to each path.

    Its iterators do blocking I/O, so advance them in a thread.
    """

    def __init__(self, root: bytes, subdirectory: bytes = b"") -> None:
        self._root = root
        self._subdirectory = subdirectory
        self._files: list[bytes] = []  # paths by file ID; b"" for entries without content
        self._path_by_inode: dict[tuple[int, int], bytes] = {}
        self.requested: deque[int] = deque()
        self.is_finished = False

    def iter_stat_packets(self) -> Iterator[bytes]:
        """Yield a stat packet for each entry, depth first and in sorted order."""
        if self._subdirectory:
            yield Packet(stat=self._stat_entry(b"")).SerializeToString()
        stack = [(b"", sorted(os.listdir(self._root), reverse=True))]
        while stack:
            prefix, names = stack[-1]
            if not names:
                stack.pop()
                continue
            path = prefix + names.pop()
            entry = self._stat_entry(path)
            yield Packet(stat=entry).SerializeToString()
            if entry.mode & to_go_mode(stat.S_IFDIR):
                full_path = os.path.join(self._root, path)
                stack.append((path + b"/", sorted(os.listdir(full_path), reverse=True)))

    def iter_data_packets(self) -> Iterator[bytes]:
        """Yield the chunks of the requested files, with an empty chunk after each file."""
        while self.requested:
            file_id = self.requested.popleft()
            if file_id >= len(self._files) or not self._files[file_id]:
                raise InvalidArgument("the client requested a file that was not listed")
            with open(self._files[file_id], "rb", buffering=0) as file:
                while data := file.read(_CHUNK_BYTES):
                    yield _encode_chunk(file_id, data)
            yield _encode_chunk(file_id, b"")

    def _stat_entry(self, path: bytes) -> Stat:
        full_path = os.path.join(self._root, path)
        file_stat = os.lstat(full_path)
        name = b"/".join(filter(None, (self._subdirectory, path)))
        entry = Stat(
            path=name,
            mode=to_go_mode(file_stat.st_mode),
            uid=file_stat.st_uid,
            gid=file_stat.st_gid,
            modTime=file_stat.st_mtime_ns,
        )
        content_path = b""
        if stat.S_ISLNK(file_stat.st_mode):
            entry.linkname = os.readlink(full_path)
        elif stat.S_ISREG(file_stat.st_mode):
            first_path = self._path_by_inode.setdefault((file_stat.st_dev, file_stat.st_ino), name)
            if first_path == name:
                entry.size, content_path = file_stat.st_size, full_path
            else:
                entry.linkname = first_path
        elif not stat.S_ISDIR(file_stat.st_mode):
            entry.devmajor = os.major(file_stat.st_rdev)
            entry.devminor = os.minor(file_stat.st_rdev)
        self._files.append(content_path)
        return entry


def _encode_chunk(file_id: int, data: bytes) -> bytes:
    return Packet(type=Packet.PACKET_DATA, ID=file_id, data=data).SerializeToString()
