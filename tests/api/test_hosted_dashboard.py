"""The hosted dashboard on a real port with `"tlsverify": false`, in front of scripted routes."""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
import threading
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

import pytest
from starlette.requests import Request
from starlette.responses import Response
from wsproto import events

from skep.api.access.control import AccessControl
from skep.api.access.request import OwnedObject
from skep.api.errors import NotFound, Unavailable
from skep.api.http.app import Api
from skep.api.http.bodies import JsonResponse, StreamResponse
from skep.api.http.enforcer import PolicyEnforcer
from skep.api.http.hijack import Duplex, UpgradeResponse
from skep.api.http.listeners import ListenerAccess, TcpAddress, listen
from skep.api.http.routing import Router
from skep.api.http.server import ApiServer
from skep.api.http.server_tls import TlsFiles
from skep.api.plugins.authorization.chain import PluginGate
from skep.api.plugins.discovery import PluginDirectories
from skep.api.types.auth.access import AccessPolicy, CredentialKind, Grant
from skep.api.types.auth.providers import LoginProvider
from skep.dashboard.core.sessions import PAD_BYTES, split_token
from skep.dashboard.hosted.app import HostedDashboard
from skep.dashboard.hosted.single_sign_on import MAX_PENDING_REQUESTS
from tests.api.tls_server import TOKEN, Source
from tests.fakes.web_certificates import make_certificate
from tests.support.authorization_plugin import run_authorization_plugin
from tests.support.hosted_dashboard import PageClient

GRANTS = [Grant(User=name, Role="admin", Scope="*") for name in ("alice", "anonymous")]
router = Router()


@dataclass
class Server:
    """A browser with a session, and the state that the routes share with a test."""

    page: PageClient
    source: Source
    plugins: tuple[str, ...] = ()
    issuer: str = ""
    stream_ended: threading.Event = field(default_factory=threading.Event)


@router.get("/stacks/{name}/logs")
async def read_logs(request: Request, name: str) -> Response:
    async def iter_lines() -> AsyncIterator[bytes]:
        try:
            yield b"line"
            if name == "broken":
                raise Unavailable("the leader is lost")
            if name == "silent":
                await asyncio.Event().wait()
            while name == "endless":  # only the browser's backpressure lets the event loop run
                yield bytes(1 << 16)
        finally:
            request.app.state.server.stream_ended.set()

    if name == "missing":
        raise NotFound("no such stack")
    return JsonResponse(1) if name == "buffered" else StreamResponse(iter_lines())


@router.post("/exec/{ref}/start")
async def start_exec(request: Request, ref: str) -> Response:
    async def echo(client: Duplex) -> None:
        while data := await client.read(1000):
            await client.write(data)
        request.app.state.server.stream_ended.set()

    return UpgradeResponse(echo)


@router.get("/cluster/access/login/providers")
async def list_providers(request: Request) -> Response:
    corp = LoginProvider(Name="corp", Issuer=request.app.state.server.issuer, ClientID="skep")
    return JsonResponse([corp, LoginProvider(Name="ci", Issuer=corp.Issuer, Audience="prod")])


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[Server]:
    certificate, file = make_certificate("127.0.0.1"), tmp_path / "server.pem"
    file.write_bytes(certificate.pem)
    access = ListenerAccess(tls=TlsFiles(file, file, None, verify=False))
    listeners = listen([TcpAddress("127.0.0.1", 0)], access)
    connect = partial(socket.create_connection, listeners[0].socket.getsockname(), 60)
    context = ssl.create_default_context(cadata=certificate.chain.decode())
    cookie, key = split_token(TOKEN, os.urandom(PAD_BYTES))
    page = PageClient("127.0.0.1", connect, context, f"__Secure-skep-session-443={cookie}", key)
    source = Source(AccessPolicy(Grants=GRANTS))
    source.add(TOKEN.encode(), CredentialKind.SESSION)
    app = Api(AccessControl(PolicyEnforcer(source, lambda _: OwnedObject(""))))
    app.state.server = server = Server(page, source)
    app.include_router(router)
    folders = PluginDirectories(tmp_path, ())
    app.add_forwarder(
        lambda inner: PluginGate(inner, lambda: server.plugins, app.access, source, folders)
    )
    dashboard = HostedDashboard(
        app, has_policy=lambda: source.policy is not None, is_locked=lambda: False
    )
    api_server = ApiServer(dashboard, listeners, [])
    await api_server.start(source.get_authority)
    yield server
    await api_server.stop(1)


def read_stream(page: PageClient, stack: str) -> tuple[dict, int, bytes]:
    with page.open_stream(f"api/stacks/{stack}/logs") as stream:
        return stream.status, stream.wait_closed(), stream.output


@pytest.mark.parametrize(
    ("stack", "expected"),
    [
        ("complete", ({"Status": 200}, 1000, b"line")),
        ("buffered", ({"Status": 200}, 1000, b"1\n")),
        ("broken", ({"Status": 200}, 1011, b"line")),
        ("missing", ({"Status": 404, "message": "no such stack"}, 1000, b"")),
    ],
)
async def test_stream_reports_its_status_and_its_end(server: Server, stack, expected) -> None:
    assert await asyncio.to_thread(read_stream, server.page, stack) == expected


@pytest.mark.parametrize("path", ["stacks/silent/logs", "stacks/endless/logs", "exec/1/start"])
async def test_disconnect_ends_the_request(server: Server, path: str) -> None:
    def disconnect() -> bool:
        with server.page.open_stream(f"api/{path}") as stream:
            stream.send(b"line")
            stream.read_until(b"line")
        return server.stream_ended.wait(60)

    assert await asyncio.to_thread(disconnect)


async def test_silent_stream_gets_pings_until_a_close_frame(server: Server, monkeypatch) -> None:
    monkeypatch.setattr("skep.dashboard.hosted.streams.PING_INTERVAL_S", 0.01)

    def close_after_ping() -> tuple[int, bool]:
        with server.page.open_stream("api/stacks/silent/logs") as stream:
            stream.read_until(b"line")
            assert isinstance(stream.receive(), events.Ping)
            stream.send(events.CloseConnection(1000))
            return stream.wait_closed(), server.stream_ended.wait(60)

    assert await asyncio.to_thread(close_after_ping) == (1000, True)


async def test_long_paste_arrives_complete(server: Server) -> None:
    pasted = os.urandom(400_000)

    def paste() -> bytes:
        with server.page.open_stream("api/exec/1/start") as terminal:
            terminal.send(pasted)
            terminal.read_until(pasted)
            return terminal.output

    assert await asyncio.to_thread(paste) == pasted


async def test_anonymous_administrator_must_log_in(server: Server) -> None:
    status, _, output = await asyncio.to_thread(read_stream, replace(server.page, key=""), "shop")

    assert (status["Status"], output) == (401, b"")


@pytest.mark.parametrize("path", ["", "session", "api/cluster/overview"])
async def test_nothing_is_served_without_a_policy(server: Server, path: str) -> None:
    server.source.policy = None

    response = await asyncio.to_thread(server.page.request, "GET", path)

    assert (response.status, "no access policy" in response.message) == (503, True)


async def test_plugin_judges_the_user_and_sees_no_session(server: Server, tmp_path: Path) -> None:
    server.plugins = ("deny",)
    with run_authorization_plugin(tmp_path / "deny.sock") as plugin:
        plugin.decide = lambda _: {"Allow": False}

        status, _, _ = await asyncio.to_thread(read_stream, server.page, "shop")

    [call] = plugin.calls
    assert (status["Status"], call.fields["User"]) == (403, "alice")
    assert call.request == "GET /stacks/shop/logs"
    assert call.fields["RequestHeaders"] == {"User-Agent": "skep-dashboard"}


async def test_providers_for_jobs_are_not_offered(server: Server) -> None:
    response = await asyncio.to_thread(server.page.request, "GET", "session")

    assert response.json()["Providers"] == ["corp"]


async def test_provider_that_hangs_holds_a_limited_number_of_logins(server: Server) -> None:
    begin = partial(server.page.request, "POST", "session/provider", {"Provider": "corp"})

    def overload() -> tuple[str, set[int]]:
        with ThreadPoolExecutor(MAX_PENDING_REQUESTS) as threads, ExitStack() as stack:
            provider = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
            provider.settimeout(60)
            server.issuer = f"http://127.0.0.1:{provider.getsockname()[1]}"
            logins = [threads.submit(begin) for _ in range(MAX_PENDING_REQUESTS)]
            for _ in logins:
                stack.enter_context(provider.accept()[0])
            refusal = begin().message
        return refusal, {login.result().status for login in logins}

    refusal, statuses = await asyncio.to_thread(overload)

    assert ("too many logins" in refusal, statuses) == (True, {503})
