"""A probe tells a response that breaks off from one that is whole, or still arriving."""

import asyncio
import socket
from types import SimpleNamespace

import pytest

from agent.readiness.probes import EngineProbes

OK = b"HTTP/1.1 200 OK\r\n"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"


@pytest.mark.parametrize(
    ("response", "closes", "is_truncated"),
    [
        (OK + b"Content-Length: 2\r\n\r\nup", True, False),
        (OK + b"Content-Length: 9\r\n\r\nup", True, True),
        (OK + b"Content-Length: 9\r\n\r\nup", False, False),
        (OK + b"Content-Length: 99999999999999\r\n\r\n", True, True),
        (OK + b"\r\nends with its connection", True, False),
        (b"HTTP/1.1 304 Not Modified\r\nContent-Length: 9\r\n\r\n", True, False),
        (CHUNKED + b"2\r\nup\r\n0\r\n\r\n", True, False),
        (CHUNKED + b"2\r\nup\r\n", True, True),
        (CHUNKED + b"fffffffffffffffffffff\r\nup", True, True),
        (b"SSH-2.0-OpenSSH\r\n", True, False),
    ],
)
async def test_only_an_early_end_is_a_truncation(response, closes, is_truncated):
    client, server = socket.socketpair()
    client.settimeout(0)
    links = SimpleNamespace(connect_loopback=lambda *_: asyncio.sleep(0, client))
    store = SimpleNamespace(resolve=lambda _: SimpleNamespace(sandbox_key="web"))
    probes = EngineProbes(SimpleNamespace(store=store, networks=SimpleNamespace(links=links)))
    with server:
        server.sendall(response)
        if closes:
            server.shutdown(socket.SHUT_WR)

        result = await probes.send("web", 80, b"GET /")

    assert (result.data, result.is_truncated) == (response, is_truncated)
