"""If the server finishes first, a client that is still sending gets the response, and no reset."""

from __future__ import annotations

import asyncio
import shutil
import socket
from collections.abc import Callable
from pathlib import Path

import pytest

from skep.api.http.app import build_default_headers
from skep.api.http.listeners import Address, ListenerAccess, TcpAddress, UnixAddress, listen
from skep.api.http.server import ApiServer
from skep.api.http.server_tls import TlsFiles
from tests.api.sample import UNREAD_INPUT_RESPONSE, Sample
from tests.support.certificates import create_context, make_certificates

_INPUT = bytes(4 << 20)
_REQUEST = b"POST /ignore-input HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"

Connect = Callable[[socket.SocketType], socket.SocketType]


def _unix(directory: Path) -> tuple[Address, ListenerAccess, Connect]:
    return UnixAddress(directory / "api.sock"), ListenerAccess(), lambda plain: plain


def _tcp(_directory: Path) -> tuple[Address, ListenerAccess, Connect]:
    return TcpAddress("127.0.0.1", 0), ListenerAccess(), lambda plain: plain


def _tls(directory: Path) -> tuple[Address, ListenerAccess, Connect]:
    if shutil.which("openssl") is None:
        pytest.skip("needs openssl")
    certificates = make_certificates(directory)
    files = TlsFiles(
        certificates / "server.pem",
        certificates / "server-key.pem",
        certificates / "ca.pem",
        verify=False,
    )
    context = create_context(str(certificates / "ca.pem"))
    wrap = context.wrap_socket
    return (
        TcpAddress("127.0.0.1", 0),
        ListenerAccess(tls=files),
        lambda plain: wrap(plain, server_hostname="127.0.0.1"),
    )


_REFUSED = b"PUT /nowhere HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % len(_INPUT)


@pytest.mark.parametrize("kind", [_unix, _tcp, _tls])
@pytest.mark.parametrize(
    ("request_", "expected"),
    [(_REQUEST, UNREAD_INPUT_RESPONSE), (_REFUSED, b'{"message":"page not found"}\n')],
    ids=["raw", "upload"],
)
async def test_response_is_complete_despite_unread_input(
    kind: Callable[[Path], tuple[Address, ListenerAccess, Connect]],
    request_: bytes,
    expected: bytes,
    tmp_path: Path,
) -> None:
    """Examples: `docker exec -i` with surplus stdin, or `docker load` of an invalid archive."""
    address, access, connect = kind(tmp_path)
    listeners = listen([address], access)
    server = ApiServer(Sample().app, listeners, build_default_headers("0"))
    await server.start()
    listening_socket = listeners[0].socket

    def exchange() -> bytes:
        with socket.socket(listening_socket.family) as plain:
            plain.settimeout(20)
            plain.connect(listening_socket.getsockname())
            with connect(plain) as client:
                client.sendall(request_)
                client.sendall(_INPUT)
                return b"".join(iter(lambda: client.recv(1 << 16), b""))

    try:
        received = await asyncio.to_thread(exchange)
    finally:
        await server.stop(0.1)

    assert received.partition(b"\r\n\r\n")[2] == expected
