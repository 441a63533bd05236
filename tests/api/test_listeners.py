"""The API's listeners and their access control."""

from __future__ import annotations

import asyncio
import os
import shutil
import socket
import ssl
import stat
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from skep.api.http.app import build_default_headers
from skep.api.http.listeners import (
    Address,
    CannotListen,
    ListenerAccess,
    TcpAddress,
    UnixAddress,
    listen,
)
from skep.api.http.server import ApiServer
from skep.api.http.server_tls import TlsFiles
from tests.api.sample import Sample
from tests.api.served import parse_reply
from tests.support.certificates import create_context, make_certificates

_needs_openssl = pytest.mark.skipif(shutil.which("openssl") is None, reason="needs openssl")


@asynccontextmanager
async def _served(addresses: Sequence[Address], access: ListenerAccess) -> AsyncIterator[int]:
    """Serve the sample application, and yield the port of the last listener."""
    listeners = listen(addresses, access)
    server = ApiServer(Sample().app, listeners, build_default_headers("0"))
    await server.start()
    try:
        yield listeners[-1].socket.getsockname()[1]
    finally:
        await server.stop(0.1)


async def _get(port: int, headers: str, tls: ssl.SSLContext | None = None) -> tuple[int, bytes]:
    reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=tls)
    writer.write(f"GET /version HTTP/1.1\r\nConnection: close\r\n{headers}\r\n".encode())
    reply = parse_reply(await reader.read())
    writer.close()
    return reply.status, reply.body


def test_socket_mode_is_0660(tmp_path: Path) -> None:
    path = tmp_path / "deep" / "api.sock"

    (listener,) = listen([UnixAddress(path)], ListenerAccess())

    assert stat.S_IMODE(path.stat().st_mode) == 0o660
    listener.socket.close()


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_socket_is_owned_by_the_group(tmp_path: Path) -> None:
    path = tmp_path / "api.sock"

    (listener,) = listen([UnixAddress(path)], ListenerAccess(group="12345"))

    assert path.stat().st_gid == 12345
    listener.socket.close()


def test_unknown_group_is_refused_and_leaves_nothing(tmp_path: Path) -> None:
    path = tmp_path / "api.sock"

    with pytest.raises(CannotListen, match="no such group: nobody-has-this"):
        listen([UnixAddress(path)], ListenerAccess(group="nobody-has-this"))

    assert not path.exists()


def test_stale_socket_is_replaced(tmp_path: Path) -> None:
    path = tmp_path / "api.sock"
    with socket.socket(socket.AF_UNIX) as stale:
        stale.bind(str(path))

    (listener,) = listen([UnixAddress(path)], ListenerAccess())

    listener.socket.close()


def test_socket_in_use_is_not_replaced(tmp_path: Path) -> None:
    path = tmp_path / "api.sock"
    with socket.socket(socket.AF_UNIX) as active:
        active.bind(str(path))
        active.listen()

        with pytest.raises(CannotListen, match="another process listens there"):
            listen([UnixAddress(path)], ListenerAccess())

        assert path.exists()


def test_regular_file_at_socket_path_is_not_replaced(tmp_path: Path) -> None:
    path = tmp_path / "api.sock"
    path.write_text("precious")

    with pytest.raises(CannotListen, match="is not a socket"):
        listen([UnixAddress(path)], ListenerAccess())

    assert path.read_text() == "precious"


@pytest.mark.parametrize("host", ["0.0.0.0", "", "::"])
def test_plain_tcp_beyond_this_machine_is_refused(host: str) -> None:
    with pytest.raises(CannotListen, match="without TLS"):
        listen([TcpAddress(host, 0)], ListenerAccess())


def test_failure_leaves_no_other_address_bound(tmp_path: Path) -> None:
    path = tmp_path / "api.sock"

    with pytest.raises(CannotListen):
        listen([UnixAddress(path), TcpAddress("0.0.0.0", 0)], ListenerAccess())

    assert not path.exists()


async def test_plain_tcp_is_served_on_loopback() -> None:
    async with _served([TcpAddress("127.0.0.1", 0)], ListenerAccess()) as port:
        assert await _get(port, f"Host: 127.0.0.1:{port}\r\n") == (200, b"[1,56]\n")


@pytest.mark.parametrize(
    "headers",
    [
        "Host: rebound.example.com\r\n",
        "Host: rebound.example.com:2375\r\n",
        "Host: localhost\r\nOrigin: http://example.com\r\n",
        "Host: localhost\r\nOrigin: null\r\n",
    ],
)
async def test_web_pages_may_not_use_tcp(headers: str) -> None:
    """With DNS rebinding, a web page would otherwise get root on this machine."""
    async with _served([TcpAddress("127.0.0.1", 0)], ListenerAccess()) as port:
        assert (await _get(port, headers))[0] == 403


@pytest.mark.parametrize("host", ["localhost:2375", "[::1]:2375", "10.0.0.1", "docker:2375"])
async def test_local_host_names_may_use_tcp(host: str) -> None:
    async with _served([TcpAddress("127.0.0.1", 0)], ListenerAccess()) as port:
        assert (await _get(port, f"Host: {host}\r\n"))[0] == 200


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a directory with a CA, a server certificate and a client certificate."""
    return make_certificates(tmp_path_factory.mktemp("tls"))


def _access(certificates: Path, *, verify: bool) -> ListenerAccess:
    files = TlsFiles(
        certificates / "server.pem",
        certificates / "server-key.pem",
        certificates / "ca.pem",
        verify,
    )
    return ListenerAccess(tls=files)


@_needs_openssl
async def test_client_with_a_certificate_is_served_over_tls(certificates: Path) -> None:
    context = create_context(certificates / "ca.pem")
    context.load_cert_chain(certificates / "client.pem", certificates / "client-key.pem")

    access = _access(certificates, verify=True)
    async with _served([TcpAddress("127.0.0.1", 0)], access) as port:
        assert (await _get(port, "Host: node.example.com\r\n", context))[0] == 200


@_needs_openssl
@pytest.mark.parametrize(("has_tls", "remaining_bytes"), [(False, 100), (True, None)])
async def test_body_is_detached_only_without_tls(
    certificates: Path, has_tls: bool, remaining_bytes: int | None
) -> None:
    context = create_context(certificates / "ca.pem") if has_tls else None
    access = _access(certificates, verify=False) if has_tls else ListenerAccess()
    head = "POST /detach HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: 100"

    async with _served([TcpAddress("127.0.0.1", 0)], access) as port:
        reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context)
        writer.write(f"{head}\r\n\r\n".encode())
        reply = parse_reply(await reader.read())
        writer.close()

    assert reply.json() == remaining_bytes


@_needs_openssl
async def test_client_of_intermediate_ca_is_served(certificates: Path) -> None:
    """As in Docker, `tlscacert` may hold only the intermediate CA."""
    context = create_context(certificates / "ca.pem")
    context.load_cert_chain(certificates / "below.pem", certificates / "below-key.pem")
    access = _access(certificates, verify=True)
    assert access.tls is not None
    access = replace(access, tls=replace(access.tls, ca=certificates / "issuing.pem"))

    async with _served([TcpAddress("127.0.0.1", 0)], access) as port:
        assert (await _get(port, "Host: x\r\n", context))[0] == 200


@_needs_openssl
async def test_client_without_certificate_is_rejected(certificates: Path) -> None:
    context = create_context(certificates / "ca.pem")

    access = _access(certificates, verify=True)
    async with _served([TcpAddress("127.0.0.1", 0)], access) as port:
        with pytest.raises((ssl.SSLError, ConnectionError, IndexError, ValueError)):
            await _get(port, "Host: x\r\n", context)


@_needs_openssl
async def test_plaintext_client_of_tls_port_is_rejected(certificates: Path) -> None:
    access = _access(certificates, verify=False)
    async with _served([TcpAddress("127.0.0.1", 0)], access) as port:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n")

        try:
            received = await reader.read()
        except ConnectionResetError:
            received = b""

        assert b"200" not in received
        writer.close()


@_needs_openssl
def test_missing_certificate_is_named(certificates: Path) -> None:
    files = TlsFiles(
        certificates / "absent.pem", certificates / "server-key.pem", None, verify=False
    )

    with pytest.raises(CannotListen, match=r"absent\.pem"):
        listen([TcpAddress("127.0.0.1", 0)], ListenerAccess(tls=files))
