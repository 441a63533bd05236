"""The shortcut forwards simple cluster requests to the manager as raw bytes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from agent.adapters.manager_http import ManagerHttp
from agent.adapters.manager_shortcut import ManagerShortcut
from skep.api.access.control import ALLOW_ALL
from skep.api.http.app import Api, build_default_headers
from skep.api.http.listeners import ListenerAccess, UnixAddress, listen
from skep.api.http.principals import with_principal
from skep.api.http.server import ApiServer
from tests.api.served import Reply, parse_reply
from tests.fakes.access import local_user

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
_LARGE = b"x" * (8 << 20)


@dataclass
class FakeManager:
    """Responds with the result of `respond`, and records the raw requests."""

    requests: list[bytes] = field(default_factory=list)
    respond: Callable[[bytes], bytes] = field(default_factory=lambda: echo_response)
    responds: bool = True
    request_received: asyncio.Event = field(default_factory=asyncio.Event)
    may_respond: asyncio.Event = field(default_factory=asyncio.Event)
    disconnected: asyncio.Event = field(default_factory=asyncio.Event)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection; close it after a response that is empty or ends in `...`."""
        with suppress(asyncio.IncompleteReadError, ConnectionError, asyncio.CancelledError):
            response = b"."
            while response and not response.endswith(b"..."):
                head = await reader.readuntil(b"\r\n\r\n")
                length = int(head.lower().partition(b"content-length: ")[2].split(b"\r\n")[0] or 0)
                request = head + await reader.readexactly(length)
                self.requests.append(request)
                self.request_received.set()
                if not self.responds:
                    await reader.readexactly(1)
                await self.may_respond.wait()
                response = self.respond(request)
                writer.write(response)
                await writer.drain()
        self.disconnected.set()
        writer.close()


def echo_response(request: bytes) -> bytes:
    """Return a response that echoes the request's body."""
    content = request.partition(b"\r\n\r\n")[2]
    return b"HTTP/1.1 201 Created\r\ncontent-length: %d\r\n\r\n%b" % (len(content), content)


def post(content: bytes) -> bytes:
    """Return a simple POST request."""
    head = b"POST /v1.41/secrets/create HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n"
    return head % len(content) + content


async def read_response(reader: asyncio.StreamReader) -> Reply:
    """Read the next response from a keep-alive connection."""
    async with asyncio.timeout(20):
        head = await reader.readuntil(b"\r\n\r\n")
        length = int(head.lower().partition(b"content-length: ")[2].split(b"\r\n")[0])
        return parse_reply(head + await reader.readexactly(length))


@dataclass
class ShortcutHarness:
    """A daemon that has only the shortcut and no routes, and its manager."""

    manager: FakeManager
    server: ApiServer
    path: Path

    async def open(self) -> Streams:
        """Return a fresh connection."""
        return await asyncio.open_unix_connection(str(self.path), limit=1 << 24)


@pytest.fixture
async def harness(tmp_path: Path) -> AsyncIterator[ShortcutHarness]:
    """Yield the harness, with four idle connections to the manager."""
    manager = FakeManager()
    manager.may_respond.set()
    http = ManagerHttp(tmp_path / "manager.sock")
    listeners = listen([UnixAddress(tmp_path / "api.sock")], ListenerAccess())
    shortcut = ManagerShortcut(http, lambda: True)
    server = ApiServer(Api(ALLOW_ALL), listeners, build_default_headers("0"), shortcut)
    async with await asyncio.start_unix_server(manager.serve, tmp_path / "manager.sock"):
        for exchange in [await http.connect() for _ in range(4)]:
            http.release(exchange)
        await server.start()
        yield ShortcutHarness(manager, server, tmp_path / "api.sock")
        await server.stop(0.1)
        http.close()


async def test_requests_are_forwarded_verbatim_with_keep_alive(harness: ShortcutHarness) -> None:
    reader, writer = await harness.open()
    for content in (b'{"Name":"a"}', b"", b"x" * 100_000):
        writer.write(post(content))
        reply = await read_response(reader)
        assert (201, content) == (reply.status, reply.body)

    assert with_principal(post(b'{"Name":"a"}'), local_user()) == harness.manager.requests[0]
    writer.close()


async def test_partial_request_is_buffered_until_complete(harness: ShortcutHarness) -> None:
    reader, writer = await harness.open()
    for piece in (b"POST /v1.41/secrets/cre", b"ate HTTP/1.1\r\nContent-Length: 4\r\n\r\na", b"bc"):
        writer.write(piece)
        await writer.drain()
        await asyncio.sleep(0)
        assert [] == harness.manager.requests
    writer.write(b"d" + post(b"next"))

    assert [b"abcd", b"next"] == [(await read_response(reader)).body for _ in range(2)]
    writer.close()


async def test_concurrent_requests_get_their_own_responses(harness: ShortcutHarness) -> None:
    async def send_requests(number: int) -> bool:
        reader, writer = await harness.open()
        for turn in range(10):
            writer.write(post(b"%d-%d" % (number, turn)))
            assert b"%d-%d" % (number, turn) == (await read_response(reader)).body
        writer.close()
        return True

    assert all(await asyncio.gather(*map(send_requests, range(4))))


async def test_large_response_waits_for_slow_reader(harness: ShortcutHarness) -> None:
    harness.manager.respond = lambda _: (
        b"HTTP/1.1 200 OK\r\ncontent-length: %d\r\n\r\n%b"
        % (
            len(_LARGE),
            _LARGE,
        )
    )
    reader, writer = await asyncio.open_unix_connection(str(harness.path), limit=1 << 16)
    writer.write(post(b""))
    await reader.readuntil(b"\r\n\r\n")

    async with asyncio.timeout(20):
        assert _LARGE == await reader.readexactly(len(_LARGE))
    harness.manager.respond = echo_response
    writer.write(post(b"after"))
    assert b"after" == (await read_response(reader)).body
    writer.close()


async def test_manager_disconnect_reports_unknown_outcome(harness: ShortcutHarness) -> None:
    harness.manager.respond = lambda _: b""
    reader, writer = await harness.open()
    writer.write(post(b"x"))

    reply = await read_response(reader)

    assert 503 == reply.status
    assert "may have taken effect" in reply.json()["message"]
    harness.manager.respond = echo_response
    writer.write(post(b"y"))
    assert b"y" == (await read_response(reader)).body
    writer.close()


@pytest.mark.parametrize(
    "response", [b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n...", b"what..."]
)
async def test_truncated_or_invalid_response_does_not_look_complete(
    harness: ShortcutHarness, response: bytes
) -> None:
    harness.manager.respond = lambda _: response
    reader, writer = await harness.open()
    writer.write(post(b"x"))

    async with asyncio.timeout(20):
        received = (
            await reader.read(-1)
            if response.startswith(b"HTTP")
            else (await read_response(reader)).body
        )

    assert received in (response, b"") or b"may have taken effect" in received
    writer.close()


async def test_client_disconnect_closes_manager_connection(harness: ShortcutHarness) -> None:
    harness.manager.responds = False
    _, writer = await harness.open()
    writer.write(post(b"x"))
    async with asyncio.timeout(20):
        await harness.manager.request_received.wait()
        writer.close()
        await harness.manager.disconnected.wait()


async def test_shutdown_waits_for_pending_response(harness: ShortcutHarness) -> None:
    harness.manager.may_respond.clear()
    reader, writer = await harness.open()
    writer.write(post(b"x"))
    async with asyncio.timeout(20):
        await harness.manager.request_received.wait()

    stopping = asyncio.create_task(harness.server.stop(20))
    await asyncio.sleep(0)
    harness.manager.may_respond.set()

    assert b"x" == (await read_response(reader)).body
    assert b"" == await reader.read()
    await stopping
    writer.close()


_LINE = b"POST /v1.41/secrets/create HTTP/1.1\r\n"


@pytest.mark.parametrize(
    ("head", "length"),
    [
        (b"GET /v1.41/services HTTP/1.1\r\nHost: x\r\n\r\n", 0),
        (b"GET /nodes?filters=%7B%7D HTTP/1.1\r\nHost: x\r\n\r\n", 0),
        (b"DELETE /v1.41/configs/abc HTTP/1.1\r\n\r\n", 0),
        (_LINE + b"Content-Length: 12\r\n\r\n", 12),
        (b"POST /v1.29/services/create HTTP/1.1\r\nContent-Length: 12\r\n\r\n", None),
        (_LINE + b"content-length:12 \r\nX-Registry-Auth: abc\r\n\r\n", 12),
        (_LINE + b"Content-Length: 999999\r\n\r\n", None),
        (_LINE + b"Content-Length: 1\r\nContent-Length: 1\r\n\r\n", None),
        (_LINE + b"Content-Length: 1\r\ncontent-length : 2\r\n\r\n", None),
        (_LINE + b"Content-Length: +1\r\n\r\n", None),
        (_LINE + b"Content-Length: 1,1\r\n\r\n", None),
        (_LINE + b"Transfer-Encoding: chunked\r\n\r\n", None),
        (_LINE + b"Content-Length: 3\r\ntransfer-encoding: identity\r\n\r\n", None),
        (_LINE + b"Expect: 100-continue\r\nContent-Length: 3\r\n\r\n", None),
        (_LINE + b"Connection: close\r\n\r\n", None),
        (_LINE + b"X: a\r\n folded\r\n\r\n", None),
        (_LINE + b"X: a\nContent-Length: 3\r\n\r\n", None),
        (b"GET /v1.41/services/x/logs HTTP/1.1\r\n\r\n", None),
        (b"GET /v1.41/containers/json HTTP/1.1\r\n\r\n", None),
        (b"GET /v1.41/servicesx HTTP/1.1\r\n\r\n", None),
        (b"GET //services HTTP/1.1\r\n\r\n", None),
        (b"GET /v1.41/swarm HTTP/1.1\r\n\r\n", 0),
        (b"POST /v1.41/swarm/leave HTTP/1.1\r\n\r\n", None),
        (b"POST /v1.41/swarm/%6ceave HTTP/1.1\r\n\r\n", None),
        (b"GET /v1.41/services/x%2Flogs HTTP/1.1\r\n\r\n", None),
        (b"GET /v1.41/networks HTTP/1.1\r\n\r\n", None),
        (b"GET /cluster/events HTTP/1.1\r\n\r\n", None),
        (b"HEAD /v1.41/services HTTP/1.1\r\n\r\n", None),
        (b"GET /v1.41/services HTTP/1.0\r\n\r\n", None),
    ],
)
def test_only_simple_requests_take_the_shortcut(head: bytes, length: int | None) -> None:
    shortcut = ManagerShortcut(ManagerHttp(Path("/nowhere")), lambda: True)

    assert length == shortcut.body_length(head)
