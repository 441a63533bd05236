"""A client's connection to a monitored process, through conmon's attach socket.

Each packet from the monitor has a stream number (2 stdout, 3 stderr) and up to 8 KiB of output.
Packets to the monitor carry stdin, at most 32 KiB each. The monitor is single-threaded, so a slow
reader would also block its log and its other readers. This module therefore reads ahead up to a
limit before it applies backpressure. Once the process has exited, the limit is lifted, so that a
stalled reader cannot delay the exit.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
from collections import deque
from pathlib import Path

from engine.runtime.adapters.late_output import PostExitOutput
from engine.runtime.adapters.pidfd import has_exited
from skep.api.errors import Internal
from skep.process import linux
from skep.process.tasks import resolve_future

_RECV_BYTES = 65536
_STDIN_PACKET_BYTES = 32768
_MAX_BYTES_PER_WAKEUP = 256 * 1024
_READ_AHEAD_BYTES = 1 << 20
_POLL_S = 0.5
_MAX_PACKETS_PER_CHUNK = 32
_CONNECT_TIMEOUT_S = 10.0
# The default socket buffer holds too few 8 KiB packets.
_SOCKET_BUFFER_BYTES = 1 << 20


class ConmonStream:
    """Implements `MonitorStream`."""

    def __init__(self, connection: socket.socket) -> None:
        self._socket = connection
        self._pidfd = -1
        self._loop = asyncio.get_running_loop()
        self._chunks: deque[tuple[int, list[bytes]]] = deque()
        self._buffered_bytes = 0
        self._at_eof = False
        self._was_reset = False
        self._is_closed = False
        self._is_paused = False
        self._read_waiter: asyncio.Future[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._write_waiter: asyncio.Future[None] | None = None
        self._post_exit_output: PostExitOutput | None = None
        self._loop.add_reader(connection.fileno(), self._on_readable)

    def watch_process(self, pid: int) -> None:
        """Watch the process for its exit, after which the read-ahead limit no longer applies."""
        with contextlib.suppress(OSError):
            self._pidfd = linux.pidfd_open(pid)

    def set_post_exit_output(self, output: PostExitOutput) -> None:
        """Set the source of output that child processes write after the monitor exits."""
        self._post_exit_output = output

    async def read(self) -> tuple[int, bytes] | None:
        """Return the next (stream, payload), or None at EOF. Do not call this concurrently."""
        while not self._chunks:
            if self._at_eof or self._is_closed:
                return await self._post_exit_output.read() if self._post_exit_output else None
            self._read_waiter = self._loop.create_future()
            try:
                await self._read_waiter
            finally:
                self._read_waiter = None
        stream, parts = self._chunks.popleft()
        payload = parts[0] if len(parts) == 1 else b"".join(parts)
        self._buffered_bytes -= len(payload)
        if self._is_paused and self._buffered_bytes < _READ_AHEAD_BYTES // 2:
            self._resume()
        return stream, payload

    async def write(self, data: bytes) -> None:
        """Write to the process's stdin. The data is discarded if the process has exited."""
        view = memoryview(data)
        while view and not self._is_closed:
            try:
                self._socket.send(view[:_STDIN_PACKET_BYTES])
            except BlockingIOError:
                await self._wait_writable()
            except OSError:
                return
            else:
                view = view[_STDIN_PACKET_BYTES:]

    def write_eof(self) -> None:
        """Close the process's stdin, unless its monitor was started with `leave_stdin_open`."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        """Disconnect; the process continues."""
        if self._is_closed:
            return
        self._is_closed = True
        descriptor = self._socket.fileno()
        self._loop.remove_reader(descriptor)
        self._loop.remove_writer(descriptor)
        if self._timer is not None:
            self._timer.cancel()
        self._socket.close()
        if self._post_exit_output is not None:
            self._post_exit_output.close()
        if self._pidfd >= 0:
            os.close(self._pidfd)
        self._wake()
        if self._write_waiter is not None:
            resolve_future(self._write_waiter)

    def _on_readable(self) -> None:
        received = 0
        while received < _MAX_BYTES_PER_WAKEUP:
            packet = self._receive()
            if packet is None:
                break
            if not packet:
                self._on_eof()
                break
            self._buffer_packet(packet)
            received += len(packet)
        if self._buffered_bytes >= _READ_AHEAD_BYTES and not self._at_eof:
            self._pause()
        self._wake()

    def _receive(self) -> bytes | None:
        """Return the next packet, b"" at EOF, or None if no packet is available yet.

        If a monitor exits with unread input, the kernel reports an error once, before the output
        that is still queued. That error is ignored, because the output can still be read.
        """
        try:
            return self._socket.recv(_RECV_BYTES)
        except BlockingIOError:
            return None
        except ConnectionResetError:
            if self._was_reset:
                return b""
            self._was_reset = True
            return self._receive()
        except OSError:
            return b""

    def _buffer_packet(self, packet: bytes) -> None:
        stream = packet[0] - 1  # the API numbers stdout 1 and stderr 2
        payload = packet[1:]
        if not payload:
            return
        self._buffered_bytes += len(payload)
        if (
            self._chunks
            and self._chunks[-1][0] == stream
            and len(self._chunks[-1][1]) < _MAX_PACKETS_PER_CHUNK
        ):
            self._chunks[-1][1].append(payload)
        else:
            self._chunks.append((stream, [payload]))

    def _on_eof(self) -> None:
        self._at_eof = True
        self._loop.remove_reader(self._socket.fileno())

    def _pause(self) -> None:
        self._is_paused = True
        self._loop.remove_reader(self._socket.fileno())
        self._timer = self._loop.call_later(_POLL_S, self._poll_exit)

    def _poll_exit(self) -> None:
        """Lift the read-ahead limit once the process has exited, since little output remains."""
        if self._pidfd < 0 or has_exited(self._pidfd):
            self._is_paused = False
            self._loop.add_reader(self._socket.fileno(), self._drain)
        else:
            self._timer = self._loop.call_later(_POLL_S, self._poll_exit)

    def _drain(self) -> None:
        packet = self._receive()
        if packet is None:
            return
        if packet:
            self._buffer_packet(packet)
        else:
            self._on_eof()
        self._wake()

    def _resume(self) -> None:
        self._is_paused = False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if not self._at_eof and not self._is_closed:
            self._loop.add_reader(self._socket.fileno(), self._on_readable)

    def _wake(self) -> None:
        if self._read_waiter is not None:
            resolve_future(self._read_waiter)

    async def _wait_writable(self) -> None:
        self._write_waiter = self._loop.create_future()
        waiter = self._write_waiter
        descriptor = self._socket.fileno()
        self._loop.add_writer(descriptor, resolve_future, waiter)
        try:
            await waiter
        finally:
            if not self._is_closed:
                self._loop.remove_writer(descriptor)
            self._write_waiter = None


async def connect(directory: Path) -> ConmonStream:
    """Connect to the attach socket in a monitor's directory.

    Errors:  Internal if the monitor has exited or does not respond.
    """
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    connection.settimeout(0)
    try:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _SOCKET_BUFFER_BYTES)
        async with asyncio.timeout(_CONNECT_TIMEOUT_S):
            await _connect(connection, directory)
    except BaseException as error:
        connection.close()
        if isinstance(error, OSError):
            raise Internal(f"cannot attach: {os.strerror(error.errno or 0)}") from error
        raise
    return ConmonStream(connection)


async def _connect(connection: socket.socket, directory: Path) -> None:
    # A socket path is limited to 108 bytes, so refer to the directory by a file descriptor.
    directory_fd = os.open(directory, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        while True:
            try:
                connection.connect(f"/proc/self/fd/{directory_fd}/attach")
            except BlockingIOError:
                await asyncio.sleep(0.005)
            else:
                return
    finally:
        os.close(directory_fd)
