"""Real limited sockets: their principal, their limit on connections, and their end."""

from __future__ import annotations

import asyncio
import stat
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from starlette.types import Receive, Scope, Send

from agent.tasks.limited_sockets import LimitedSockets
from skep.api.access.principal import Principal, PrincipalKind
from skep.api.http.hijack import get_connection
from skep.api.http.limited_socket_server import MAX_CONNECTIONS
from skep.api.http.principals import get_principal

PRINCIPAL = Principal(PrincipalKind.SERVICE, "web", role="viewer", scope="*")
Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


async def hijack_and_name_principal(scope: Scope, _receive: Receive, _send: Send) -> None:
    principal = get_principal(scope)
    stream = await get_connection(scope).hijack(f"{principal.kind} {principal.name}\n".encode())
    while await stream.read():
        pass
    stream.close()


@pytest.fixture
async def sockets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[LimitedSockets]:
    """Yield sockets in a directory whose path is too long for a socket's address."""
    exec_root = tmp_path / ("x" * 120)
    exec_root.mkdir()
    monkeypatch.chdir(exec_root)
    sockets = LimitedSockets(exec_root / "sockets", hijack_and_name_principal)
    await sockets.open("t", PRINCIPAL)
    yield sockets
    await sockets.close_all()


async def connect() -> Connection:
    reader, writer = await asyncio.open_unix_connection("sockets/t.sock")
    writer.write(b'GET / HTTP/1.1\r\nSkep-Principal: {"kind":"system"}\r\n\r\n')
    assert await reader.readline() == b"service web\n"
    return reader, writer


@pytest.mark.usefixtures("sockets")
def test_socket_is_open_to_all_users_in_a_directory_that_is_not() -> None:
    assert stat.S_IMODE(Path("sockets").stat().st_mode) == 0o700
    assert stat.S_IMODE(Path("sockets/t.sock").stat().st_mode) == 0o666


async def test_hijacked_connections_count_towards_the_limit_and_end_with_the_socket(
    sockets: LimitedSockets,
) -> None:
    connections = [await connect() for _ in range(MAX_CONNECTIONS)]
    reader, writer = await asyncio.open_unix_connection("sockets/t.sock")
    assert (await reader.read()).startswith(b"HTTP/1.1 429 ")
    writer.close()

    reader, writer = connections.pop()
    writer.write_eof()
    await reader.read()
    writer.close()
    connections.append(await connect())
    await sockets.close("t")

    for reader, writer in connections:
        await reader.read()
        writer.close()
    assert await asyncio.to_thread(lambda: list(Path("sockets").iterdir())) == []
