"""Relay one local connection to a container's port, over a hijacked connection to the API.

The port's bytes arrive in frames: an empty one is its half-close, and a SYSTEM frame is an error.
"""

from __future__ import annotations

import socket
import struct
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress

from skep.api.errors import SkepError, Unavailable
from skep.api.frames import HEADER, Stream
from skep.client.connection.api_client import ApiClient, api_path
from skep.client.connection.stream import DaemonStream
from skep.client.output.terminal import print_warning

_CHUNK_BYTES = 512 << 10
_LINGER = struct.Struct("HH" if sys.platform == "win32" else "ii")


def relay_connection(api: ApiClient, container_id: str, port: int, local: socket.socket) -> None:
    """Relay a connection until both directions have ended, and close it.

    Until the port's output is complete, closing resets the connection, even if the command exits.
    The local client thus cannot mistake a part of the output for all of it.
    """
    path = api_path("containers", container_id, "port-forward")
    with local, suppress(OSError):  # the local client has disconnected
        local.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        _set_reset_on_close(local, should_reset=True)
        has_disconnected = threading.Event()
        try:
            with api.hijack("POST", path, query={"port": port}) as stream:
                upload_arguments = (local, stream, has_disconnected)
                threading.Thread(target=_upload, args=upload_arguments, daemon=True).start()
                _download(stream, local)
        except SkepError as error:
            if not has_disconnected.is_set():
                print_warning(f"a connection to port {port} failed: {error.message}")
        finally:
            local.shutdown(socket.SHUT_RD)  # wakes the upload, and sends nothing


def _upload(local: socket.socket, stream: DaemonStream, has_disconnected: threading.Event) -> None:
    try:
        with suppress(SkepError):  # the download reports it
            while data := local.recv(_CHUNK_BYTES):
                stream.sendall(data)
            stream.close_write()
    except OSError:
        has_disconnected.set()
        stream.close()


def _download(stream: DaemonStream, local: socket.socket) -> None:
    """Copy the port's output, and return when the daemon has also received all input."""
    while True:
        kind, size = HEADER.unpack(b"".join(_read(stream, HEADER.size)))
        if kind == Stream.SYSTEM:
            raise Unavailable(b"".join(_read(stream, size)).decode(errors="replace"))
        if not size:
            break
        for data in _read(stream, size):
            local.sendall(data)
    _set_reset_on_close(local, should_reset=False)
    local.shutdown(socket.SHUT_WR)
    stream.recv(1)


def _set_reset_on_close(connection: socket.socket, *, should_reset: bool) -> None:
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER.pack(should_reset, 0))


def _read(stream: DaemonStream, size: int) -> Iterator[bytes]:
    """Yield exactly `size` bytes, as they arrive. Errors: Unavailable."""
    while size:
        data = stream.recv(min(size, _CHUNK_BYTES))
        if not data:
            raise Unavailable("the daemon closed the connection")
        size -= len(data)
        yield data
