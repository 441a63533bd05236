"""Every way to the daemon passes the access check once, with the principal of its listener."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from agent.metrics.app import NodeMetricsApp
from agent.swarm.adapters.manager_http import ManagerHttp
from agent.swarm.env import SwarmMembership
from agent.tunnel.server import TunnelServer
from engine.routes import buildkit, plugins
from protos.buildkit.control_pb2 import SolveRequest
from protos.skep.v1.tunnel_pb2 import RequestHead
from protos.tunnel import Multiplexer
from skep.api.access.principal import SYSTEM, Principal, PrincipalKind, encode_principal
from skep.api.errors import Forbidden
from skep.api.http.app import Api
from skep.api.http.listeners import Listener
from skep.api.http.server import ApiServer
from tests.api.served import Client, parse_reply, serve
from tests.fakes.access import FakeAuditLog, local_user, user
from tests.fakes.builder import FakeBuilder
from tests.fakes.buildkit_client import FILES, connect_grpc, create_sync_handler, serve_session
from tests.fakes.carrier import exchange_messages
from tests.fakes.plugin_host import start_plugin_host

ME = local_user()
CONTROL = "/moby.buildkit.v1.Control"
CLIENT_HEADERS = f"Skep-Principal: {encode_principal(SYSTEM)}\r\nSkep-Author: somebody else\r\n"
LIST_PLUGINS = f"GET /plugins HTTP/1.1\r\n{CLIENT_HEADERS}Connection: close\r\n\r\n".encode()


@dataclass
class AuditedDaemon:
    """Some of the daemon's routes on a socket, with a policy and a recorder."""

    app: Api
    audit: FakeAuditLog
    client: Client
    builder: FakeBuilder
    context: Path

    async def build(self) -> None:
        request = SolveRequest(Ref="r", Session="s", Frontend="dockerfile.v0").SerializeToString()
        async with (
            serve_session(self.client.path, "s", {FILES: create_sync_handler(self.context)}),
            connect_grpc(self.client.path) as calls,
        ):
            await exchange_messages(calls, f"{CONTROL}/Solve", [request])


@pytest.fixture
async def daemon(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[AuditedDaemon]:
    audit, builder = FakeAuditLog(), FakeBuilder(tmp_path)
    context = tmp_path / "context"
    context.mkdir()
    (context / "Dockerfile").write_text("COPY . /\n")
    app = Api(audit.access)
    app.state.build_server = builder.create_server(monkeypatch)
    app.include_router(buildkit.router)
    app.state.plugins = (await start_plugin_host(tmp_path)).catalog
    app.include_router(plugins.router)
    async with serve(app, tmp_path / "api.sock") as client:
        yield AuditedDaemon(app, audit, client, builder, context)


async def test_routes_are_checked_as_the_sockets_peer(daemon: AuditedDaemon) -> None:
    daemon.audit.refused = {"PluginDelete"}
    requests = [
        ("GET", "/plugins"),
        ("GET", "/plugins/a/b/json"),
        ("DELETE", "/v1.47//plugins/%61/"),
    ]

    replies = [await daemon.client.request(*request, b"", CLIENT_HEADERS) for request in requests]

    assert [reply.status for reply in replies] == [200, 404, 403]
    assert replies[2].json() == {"message": f"permission denied: {ME.name} may not PluginDelete"}
    assert await daemon.audit.take(3) == [
        ("PluginList", ME, "", "succeeded"),
        ("PluginInspect", ME, "a/b", "failed"),
        ("PluginDelete", ME, "a", "refused"),
    ]


async def list_plugins(sock: socket.socket) -> int:
    reader, writer = await asyncio.open_connection(sock=sock)
    writer.write(LIST_PLUGINS)
    try:
        return parse_reply(await reader.read()).status
    finally:
        writer.close()


async def test_plain_tcp_client_is_anonymous_even_behind_a_daemon(daemon: AuditedDaemon) -> None:
    listener = Listener(socket.create_server(("127.0.0.1", 0)))
    server = ApiServer(daemon.app, [listener], [], is_behind_daemon=True)
    await server.start()

    status = await list_plugins(socket.create_connection(listener.socket.getsockname()))
    await server.stop()

    anonymous = Principal(PrincipalKind.ANONYMOUS, "127.0.0.1", address="127.0.0.1")
    assert (status, await daemon.audit.take()) == (
        200,
        [("PluginList", anonymous, "", "succeeded")],
    )


async def test_build_calls_are_checked_in_both_directions(daemon: AuditedDaemon) -> None:
    await daemon.build()

    records = await daemon.audit.take(len(daemon.audit.authorized))

    names = [name for name, *_ in records]
    assert {*names} == {"Grpc", "Session", "ControlSolve", "FileSyncDiffCopy"}
    assert names.count("ControlSolve") == 1
    assert {principal for _, principal, *_ in records} == {ME}


@pytest.mark.parametrize("name", ["ControlSolve", "FileSyncDiffCopy"])
async def test_refused_build_call_fails_the_build(daemon: AuditedDaemon, name: str) -> None:
    daemon.audit.refused = {name}

    with pytest.raises(Forbidden, match=f"may not {name}"):
        await daemon.build()

    assert (name, ME, "", "refused") in await daemon.audit.take()
    assert daemon.builder.contexts == []


async def test_connection_that_starts_with_http2_is_checked(daemon: AuditedDaemon) -> None:
    daemon.audit.refused = {"Grpc"}
    reader, writer = await daemon.client.open()

    writer.write(b"PRI * HTTP/2.0\r\n\r\n")

    assert parse_reply(await reader.read()).status == 403
    writer.close()


async def test_tunnelled_request_is_checked_as_the_principal_of_its_stream(
    daemon: AuditedDaemon,
) -> None:
    daemon.audit.refused = {"ContainerTop"}
    ann, server = user("ann@host"), TunnelServer(daemon.app)
    head = RequestHead(
        method="GET", path="/v1.47/containers/a/top", principal=encode_principal(ann)
    )

    await server.serve(Multiplexer().open(head), head)

    assert await daemon.audit.take() == [("ContainerTop", ann, "a", "refused")]


async def test_metrics_port_is_checked(tmp_path: Path) -> None:
    audit = FakeAuditLog()
    audit.refused = {"Metrics", "TraefikProvider"}
    manager = ManagerHttp(tmp_path / "manager.sock")
    app = NodeMetricsApp(tmp_path, pytest.fail, SwarmMembership(), manager, audit.access)

    async with serve(app, tmp_path / "metrics.sock") as client:
        replies = [await client.request("GET", path) for path in ("/metrics", "/traefik", "/x")]

    assert [reply.status for reply in replies] == [403, 403, 404]
    assert [name for name, *_ in await audit.take(2)] == ["Metrics", "TraefikProvider"]
