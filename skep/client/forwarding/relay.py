"""Listen on local ports, and relay each connection to a container's port through the API.

Container output is framed: an empty frame signals a half-close, and a SYSTEM frame an error.
"""

from __future__ import annotations

import argparse
import errno
import ipaddress
import re
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, suppress
from typing import NamedTuple

from skep.api.errors import InvalidArgument, SkepError, Unavailable
from skep.api.frames import HEADER, Stream
from skep.client.connection.api_client import ApiClient, api_path
from skep.client.connection.stream import DaemonStream
from skep.client.output.terminal import print_warning

_PORT_PAIR = re.compile(r"(?:([0-9]{0,5}):)?([0-9]{1,5})")
_MAX_PORT = 65535
_NO_IPV6_ERRNOS = frozenset({errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT})
_ACCEPT_RETRY_S = 1.0

_CHUNK_BYTES = 512 << 10
_LINGER = struct.Struct("HH" if sys.platform == "win32" else "ii")


class PortPair(NamedTuple):
    """A local port and the task port that it forwards to. Local port 0 selects a free port."""

    local: int
    remote: int


def parse_port_pair(text: str) -> PortPair:
    """Parse `REMOTE`, `LOCAL:REMOTE` or `:REMOTE`. Errors: ArgumentTypeError."""
    if match := _PORT_PAIR.fullmatch(text):
        remote = int(match[2])
        local = remote if match[1] is None else int(match[1] or 0)
        if local <= _MAX_PORT and 0 < remote <= _MAX_PORT:
            return PortPair(local, remote)
    raise argparse.ArgumentTypeError(
        f"invalid ports {text!r}: expected 80, 8080:80 or :80, with TCP ports up to {_MAX_PORT}"
    )


def listen(stack: ExitStack, addresses: Iterable[str], port: int) -> list[socket.socket]:
    """Listen on `port` at each address until `stack` is closed. Errors: SkepError.

    `localhost` means 127.0.0.1, plus ::1 if IPv6 is available. If `port` is 0, a free port is
    chosen and used for all addresses.
    """
    listeners: list[socket.socket] = []
    for address in dict.fromkeys(addresses):
        for host in ("127.0.0.1", "::1") if address == "localhost" else (address,):
            try:
                listener = socket.create_server((host, port), family=_get_family(host))
            except OSError as error:
                if address == "localhost" and listeners and error.errno in _NO_IPV6_ERRNOS:
                    continue
                # `os.strerror` does not know the socket errors of Windows.
                reason = (error.strerror or str(error)).partition(" (while attempting")[0]
                raise SkepError(f"cannot listen on port {port} of {host}: {reason}") from error
            listeners.append(stack.enter_context(listener))
            port = listener.getsockname()[1]
    return listeners


def serve_in_background(listener: socket.socket, serve: Callable[[socket.socket], None]) -> None:
    """Serve each connection in a thread of its own, until the listener is closed."""

    def accept_all() -> None:
        while True:
            try:
                connection, _ = listener.accept()
            except OSError as error:
                if listener.fileno() < 0:
                    return
                print_warning(f"cannot accept a connection: {error.strerror}")
                time.sleep(_ACCEPT_RETRY_S)
            else:
                threading.Thread(target=serve, args=(connection,), daemon=True).start()

    threading.Thread(target=accept_all, daemon=True).start()


def _get_family(host: str) -> socket.AddressFamily:
    try:
        version = ipaddress.ip_address(host).version
    except ValueError:
        raise InvalidArgument(
            f"invalid address {host!r}: expected an IP address or localhost"
        ) from None
    return socket.AF_INET if version == 4 else socket.AF_INET6


def relay_connection(api: ApiClient, container_id: str, port: int, local: socket.socket) -> None:
    """Relay a connection until both directions have ended, and close it.

    Until the remote port sends EOF, closing the socket sends a TCP RST, even if this process exits.
    The local client thus cannot mistake truncated output for complete output.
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
            local.shutdown(socket.SHUT_RD)  # unblocks the upload thread without sending a FIN


def _upload(local: socket.socket, stream: DaemonStream, has_disconnected: threading.Event) -> None:
    try:
        with suppress(SkepError):  # `_download` reports the error
            while data := local.recv(_CHUNK_BYTES):
                stream.sendall(data)
            stream.close_write()
    except OSError:
        has_disconnected.set()
        stream.close()


def _download(stream: DaemonStream, local: socket.socket) -> None:
    """Copy the container's output to `local`, then wait until the daemon has received all input."""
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
