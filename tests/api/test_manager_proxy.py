"""The daemon proxies cluster requests to its manager, and streams the responses back."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from fastapi import Request
from starlette.responses import JSONResponse, Response
from starlette.types import ASGIApp, Receive, Scope, Send

from agent.proxy.manager_proxy import ManagerProxy, ManagerProxyEnv
from agent.swarm.adapters.manager_http import ManagerHttp
from agent.swarm.core.swarm_status import ManagerPhase, SwarmStatus
from skep.api.access.control import ALLOW_ALL
from skep.api.errors import Conflict
from skep.api.http.app import Api
from skep.api.http.bodies import StreamResponse
from skep.api.http.principals import PRINCIPAL_KEY
from skep.api.http.routing import Router
from skep.api.types.nodes import NodeRole
from skep.api.versions import get_api_version
from tests.api.served import DIGEST, SERVING, Client, find_digest, serve, wait_for_status
from tests.fakes.access import user


@dataclass
class FakeManager:
    """A manager that echoes its requests."""

    app: Api = field(default_factory=lambda: Api(ALLOW_ALL))
    closed: asyncio.Event = field(default_factory=asyncio.Event)
    status: SwarmStatus = SERVING

    def __post_init__(self) -> None:
        router = Router()
        router.get("/nodes")(self.echo)
        router.post("/services/create")(self.echo)
        router.get("/services/{ref}/logs")(self.endless)
        router.get("/tasks")(self.chunks)
        router.delete("/nodes/{ref}")(self.conflict)
        router.delete("/secrets/{ref}")(self.no_content)
        self.app.include_router(router)

    async def echo(self, request: Request) -> Response:
        body = await request.body()
        return JSONResponse(
            {
                "version": get_api_version(request),
                "query": request.url.query,
                "auth": request.headers.get("x-registry-auth"),
                "type": request.headers.get("content-type"),
                "body": body.decode() if len(body) < 1000 else len(body),
            },
            status_code=201 if body else 200,
            headers={"X-More": "yes", "Server": "another"},
        )

    async def conflict(self, ref: str) -> Response:
        raise Conflict(f"{ref} is busy")

    async def chunks(self) -> Response:
        async def lines() -> AsyncIterator[bytes]:
            yield b"one "
            yield b"two"

        return StreamResponse(lines())

    async def no_content(self, ref: str) -> Response:
        del ref
        return Response(status_code=204)

    async def endless(self, ref: str) -> Response:
        del ref

        async def lines() -> AsyncIterator[bytes]:
            try:
                yield b"first\n"
                await asyncio.Event().wait()
            finally:
                self.closed.set()

        return StreamResponse(lines(), media_type="application/x-test")


@pytest.fixture
async def manager() -> FakeManager:
    """Return a fake manager that is not served yet."""
    return FakeManager()


@pytest.fixture
async def proxy(manager: FakeManager, tmp_path: Path) -> AsyncIterator[Client]:
    """Yield a client of a daemon that proxies to the served manager."""
    http = ManagerHttp(tmp_path / "manager.sock")
    app = Api(ALLOW_ALL)
    env = ManagerProxyEnv(lambda: manager.status, wait_for_status, http, find_digest)
    app.add_forwarder(lambda inner: ManagerProxy(inner, env))
    async with (
        serve(manager.app, tmp_path / "manager.sock"),
        serve(app, tmp_path / "api.sock") as client,
    ):
        yield client
        http.close()


async def test_get_is_proxied_with_version_and_query(proxy: Client) -> None:
    reply = await proxy.request("GET", "/v1.43/nodes?filters=%7B%22a%22%3A1%7D")

    assert reply.status == 200
    expected: dict[str, Any] = {"query": "filters=%7B%22a%22%3A1%7D", "version": [1, 43]}
    assert {key: reply.json()[key] for key in expected} == expected
    assert reply.headers["x-more"] == "yes"
    assert reply.headers["server"].startswith("Skep/")


async def test_post_is_proxied_with_body_and_credentials(proxy: Client) -> None:
    headers = "Content-Type: application/json\r\nX-Registry-Auth: abc\r\n"

    reply = await proxy.request("POST", "/services/create", b'{"Name":"x"}', headers)

    assert reply.status == 201
    assert [reply.json()[key] for key in ("body", "auth", "type")] == [
        '{"Name":"x"}',
        "abc",
        "application/json",
    ]


@pytest.mark.parametrize(
    ("version", "image", "stored", "warnings"),
    [
        ("1.29", "app", f"app:latest@{DIGEST}", 0),
        ("1.29", f"other@{DIGEST}", f"other@{DIGEST}", 0),
        ("1.29", "other", "other", 1),
        ("1.30", "app", "app", 0),
    ],
)
async def test_image_is_pinned_for_clients_before_api_1_30(
    proxy: Client, version: str, image: str, stored: str, warnings: int
) -> None:
    body = json.dumps({"TaskTemplate": {"ContainerSpec": {"Image": image}}}).encode()

    reply = await proxy.request(
        "POST", f"/v{version}/services/create", body, "Content-Type: application/json\r\n"
    )

    assert json.loads(reply.json()["body"])["TaskTemplate"]["ContainerSpec"]["Image"] == stored
    assert len(reply.json().get("Warnings", ())) == warnings


async def test_unauthorized_request_asks_no_registry(manager: FakeManager, tmp_path: Path) -> None:
    """Under a policy, only the manager knows whether the client may create the service."""
    http, app = ManagerHttp(tmp_path / "manager.sock"), Api(ALLOW_ALL)
    env = ManagerProxyEnv(lambda: manager.status, wait_for_status, http, find_digest, lambda: True)

    def as_user(inner: ASGIApp) -> ASGIApp:
        async def serve_as_user(scope: Scope, receive: Receive, send: Send) -> None:
            scope["state"][PRINCIPAL_KEY] = user("ann")
            await ManagerProxy(inner, env)(scope, receive, send)

        return serve_as_user

    app.add_forwarder(as_user)
    body = json.dumps({"TaskTemplate": {"ContainerSpec": {"Image": "app"}}}).encode()
    async with (
        serve(manager.app, tmp_path / "manager.sock"),
        serve(app, tmp_path / "api.sock") as client,
    ):
        reply = await client.request("POST", "/v1.29/services/create", body)
        http.close()

    assert reply.json()["body"] == body.decode()
    assert "does not record" in reply.json()["Warnings"][0]


@pytest.mark.parametrize("chunked", [True, False])
async def test_a_large_body_is_streamed(proxy: Client, chunked: bool) -> None:
    """The body is larger than the proxy's buffer."""
    content = b"x" * (1 << 20)
    framed = b"%x\r\n%b\r\n0\r\n\r\n" % (len(content), content) if chunked else content
    length = b"Transfer-Encoding: chunked" if chunked else b"Content-Length: %d" % len(content)
    reader, writer = await proxy.open()

    writer.write(b"POST /services/create HTTP/1.1\r\nHost: x\r\n" + length + b"\r\n\r\n" + framed)

    assert b"201" in await reader.readuntil(b"\r\n\r\n")
    assert b'"body":1048576' in await reader.readuntil(b"}")
    writer.close()


async def test_error_is_proxied_unchanged(proxy: Client) -> None:
    reply = await proxy.request("DELETE", "/nodes/abc")

    assert (reply.status, reply.json()) == (409, {"message": "abc is busy"})


async def test_empty_response_is_proxied_and_connection_reused(
    proxy: Client,
) -> None:
    for _ in range(3):
        reply = await proxy.request("DELETE", "/secrets/abc")
        assert (reply.status, reply.body) == (204, b"")


async def test_stream_starts_immediately_and_ends_on_disconnect(
    proxy: Client, manager: FakeManager
) -> None:
    reader, writer = await proxy.open()
    writer.write(b"GET /services/x/logs?follow=1 HTTP/1.1\r\nHost: x\r\n\r\n")
    head = await reader.readuntil(b"first\n")

    writer.close()

    assert b"Content-Type: application/x-test" in head
    async with asyncio.timeout(5):
        await manager.closed.wait()


async def test_chunked_responses_are_delimited_on_keep_alive(proxy: Client) -> None:
    """On a keep-alive connection, the length or the last chunk must mark a response's end."""
    for _ in range(5):
        reader, writer = await proxy.open()
        writer.write(b"GET /tasks HTTP/1.1\r\nHost: x\r\n\r\n" * 2)
        for _ in range(2):
            async with asyncio.timeout(5):
                head = await reader.readuntil(b"\r\n\r\n")
                if b"Content-Length: 7" in head:
                    assert await reader.readexactly(7) == b"one two"
                else:
                    assert b"one " in await reader.readuntil(b"0\r\n\r\n")
        writer.close()


async def test_concurrent_requests_get_their_own_responses(proxy: Client) -> None:
    replies = await asyncio.gather(
        *(proxy.request("POST", "/services/create", str(number).encode()) for number in range(40))
    )

    assert [str(number) for number in range(40)] == [reply.json()["body"] for reply in replies]


@pytest.mark.parametrize(
    ("status", "message"),
    [
        (SwarmStatus(), "This node is not a swarm manager. Use"),
        (SwarmStatus(in_swarm=True, role=NodeRole.WORKER), "Worker nodes can't be used"),
        (SwarmStatus(in_swarm=True, role=NodeRole.MANAGER), "Manager is being prepared"),
        (SwarmStatus(in_swarm=True, manager=ManagerPhase.LOCKED), "Swarm is encrypted"),
        (SwarmStatus(in_swarm=True, is_expired=True), "Swarm certificates have expired"),
    ],
)
async def test_node_without_serving_manager_returns_503_with_reason(
    proxy: Client, manager: FakeManager, status: SwarmStatus, message: str
) -> None:
    """The docker CLI shows these messages as they are."""
    manager.status = status

    reply = await proxy.request("GET", "/nodes")

    assert reply.status == 503
    assert message in reply.json()["message"]


async def test_unreachable_manager_is_reported_as_being_prepared(tmp_path: Path) -> None:
    app = Api(ALLOW_ALL)
    env = ManagerProxyEnv(
        lambda: SERVING, wait_for_status, ManagerHttp(tmp_path / "no.sock"), find_digest
    )
    app.add_forwarder(lambda inner: ManagerProxy(inner, env))
    async with serve(app, tmp_path / "api.sock") as client:
        reply = await client.request("GET", "/nodes")

    assert reply.status == 503
    assert "Manager is being prepared" in reply.json()["message"]


async def test_manager_disconnect_during_request_reports_unknown_outcome(
    tmp_path: Path,
) -> None:
    """The write may or may not have been applied, and the error says so."""

    async def hang_up(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.close()

    async with proxy_to(hang_up, tmp_path) as client:
        reply = await client.request("POST", "/services/create", b"{}")

    assert reply.status == 503
    assert "may have taken effect" in reply.json()["message"]


@asynccontextmanager
async def proxy_to(serve_manager: Any, directory: Path) -> AsyncIterator[Client]:
    """Yield a client of a daemon whose manager is a raw stream server."""
    app, path = Api(ALLOW_ALL), directory / "manager.sock"
    env = ManagerProxyEnv(lambda: SERVING, wait_for_status, ManagerHttp(path), find_digest)
    app.add_forwarder(lambda inner: ManagerProxy(inner, env))
    server = await asyncio.start_unix_server(serve_manager, path)
    async with server, serve(app, directory / "api.sock") as client, asyncio.timeout(20):
        yield client


async def test_truncated_response_does_not_look_complete(tmp_path: Path) -> None:
    async def truncate(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n...")
        writer.close()

    async with proxy_to(truncate, tmp_path) as client:
        reader, writer = await client.open()
        writer.write(b"GET /services HTTP/1.1\r\n\r\n")
        head, _, body = (await reader.read()).partition(b"\r\n\r\n")
        writer.close()

    assert b"Transfer-Encoding: chunked" in head
    assert body == b"3\r\n...\r\n"  # without the last chunk


async def test_client_disconnect_closes_the_connection_to_the_manager(tmp_path: Path) -> None:
    received, closed = asyncio.Event(), asyncio.Event()

    async def hang(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        received.set()
        await reader.read()
        closed.set()
        writer.close()

    async with proxy_to(hang, tmp_path) as client:
        _, writer = await client.open()
        writer.write(b"GET /services HTTP/1.1\r\n\r\n")
        await received.wait()
        writer.close()

        assert await closed.wait()
