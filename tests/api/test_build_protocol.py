"""BuildKit's protocol with a scripted client: legacy requests, invalid ones, and failures."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from engine.routes import buildkit
from protos.buildkit.control_pb2 import CacheOptions, Exporter, SolveRequest, SolveResponse
from protos.buildkit.files_pb2 import Packet, Stat
from skep.api.access.control import ALLOW_ALL
from skep.api.errors import InvalidArgument, NotFound, SkepError, Unavailable, Unsupported
from skep.api.http.app import Api
from skep.process.tasks import cancel
from skep.transport.h2.call import Call
from skep.transport.h2.client import GrpcClient
from skep.transport.h2.server import Handler
from tests.api import served
from tests.fakes.builder import DIGEST, FakeBuilder
from tests.fakes.buildkit_client import FILES, connect_grpc, create_sync_handler, serve_session
from tests.fakes.carrier import SocketTransport, exchange_messages

SOLVE = "/moby.buildkit.v1.Control/Solve"


@dataclass
class ProtocolHarness:
    """The BuildKit routes on a socket, a gRPC client, and a build context."""

    builder: FakeBuilder
    socket: Path
    calls: GrpcClient
    context: Path

    async def build(self, ref: str = "r", **fields: object) -> dict[str, str]:
        """Build with a single `Control.Solve` call; return the exporter response."""
        request = SolveRequest(
            **{"Ref": ref, "Session": "s", "Frontend": "dockerfile.v0", **fields}
        )
        (response,) = await exchange_messages(self.calls, SOLVE, [request.SerializeToString()])
        return dict(SolveResponse.FromString(response).ExporterResponse)


@pytest.fixture
async def harness(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[ProtocolHarness]:
    """Serve the routes with a fake builder."""
    builder, app = FakeBuilder(tmp_path), Api(ALLOW_ALL)
    app.state.build_server = builder.create_server(monkeypatch)
    app.include_router(buildkit.router)
    context = tmp_path / "context"
    context.mkdir()
    (context / "Dockerfile").write_text("COPY . /\n")
    socket = tmp_path / "daemon.sock"
    async with served.serve(app, socket), connect_grpc(socket) as calls:
        yield ProtocolHarness(builder, socket, calls, context)


async def test_solve_with_frontend_builds_in_one_call(harness: ProtocolHarness) -> None:
    """Clients from before 2022 build this way."""
    async with serve_session(harness.socket, "s", {FILES: create_sync_handler(harness.context)}):
        response = await harness.build(Exporters=[Exporter(Type="moby", Attrs={"name": "a"})])

    assert response["containerimage.digest"] == DIGEST
    assert harness.builder.contexts == [{"Dockerfile": b"COPY . /\n"}]


async def test_paths_accept_an_api_version_prefix(harness: ProtocolHarness) -> None:
    handlers = {FILES: create_sync_handler(harness.context)}
    async with (
        serve_session(harness.socket, "s", handlers, "/v1.47/session"),
        connect_grpc(harness.socket, "/v1.47/grpc") as calls,
    ):
        harness.calls = calls

        assert await harness.build() == {}


async def test_http2_needs_no_upgrade(harness: ProtocolHarness) -> None:
    """Clients of API 1.53 and later use HTTP/2 with prior knowledge."""
    carrier = SocketTransport(*await asyncio.open_unix_connection(harness.socket))
    harness.calls = GrpcClient(carrier)
    serving = asyncio.create_task(harness.calls.serve())
    async with serve_session(harness.socket, "s", {FILES: create_sync_handler(harness.context)}):
        assert await harness.build() == {}

    carrier.close()
    await cancel(serving)


async def test_solve_waits_for_a_late_session(harness: ProtocolHarness) -> None:
    build_task = asyncio.create_task(harness.build())
    await asyncio.sleep(0)

    async with serve_session(harness.socket, "s", {FILES: create_sync_handler(harness.context)}):
        assert await build_task == {}


async def test_missing_session_is_reported_by_id(
    harness: ProtocolHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("engine.builder.buildkit.sessions._OPEN_TIMEOUT_S", 0)

    with pytest.raises(NotFound, match="no active session for s"):
        await harness.build()


async def test_duplicate_build_ref_is_rejected(harness: ProtocolHarness) -> None:
    (harness.context / "Dockerfile").write_text("RUN sleep\n")
    async with serve_session(harness.socket, "s", {FILES: create_sync_handler(harness.context)}):
        first = asyncio.create_task(harness.build())
        await harness.builder.is_sleeping.wait()

        with pytest.raises(SkepError, match="already exists"):
            await harness.build()
        first.cancel()
        await harness.builder.was_cancelled.wait()


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"SourcePolicy": {}}, Unsupported),
        ({"FrontendAttrs": {"shm-size": "much"}}, InvalidArgument),
        ({"FrontendInputs": {"a": {}}}, InvalidArgument),
        ({"Definition": {"def": [b"operation"]}, "Frontend": ""}, Unsupported),
        ({"Frontend": "gateway.v0"}, Unsupported),
        ({"Session": ""}, InvalidArgument),
        ({"Ref": ""}, InvalidArgument),
        ({"Exporters": [{}]}, Unsupported),
        ({"Exporters": [{"Type": "image", "Attrs": {"push": "yes"}}]}, InvalidArgument),
        ({"FrontendAttrs": {"force-network-mode": "other"}}, InvalidArgument),
        ({"FrontendAttrs": {"multi-platform": "maybe"}}, InvalidArgument),
        ({"FrontendAttrs": {"contextkey": "other"}}, Unsupported),
        ({"FrontendAttrs": {"context": "git://host/r", "contextsubdir": "d"}}, Unsupported),
    ],
)
async def test_invalid_solve_request_is_rejected(
    harness: ProtocolHarness, fields: dict[str, object], error: type[SkepError]
) -> None:
    async with serve_session(harness.socket, "s", {FILES: create_sync_handler(harness.context)}):
        with pytest.raises(error):
            await harness.build(**fields)

        assert await harness.build("next") == {}


async def test_concurrent_builds_of_one_context_do_not_interfere(harness: ProtocolHarness) -> None:
    (harness.context / "f").write_bytes(os.urandom(1 << 20))
    async with serve_session(harness.socket, "s", {FILES: create_sync_handler(harness.context)}):
        await asyncio.gather(*(harness.build(str(number)) for number in range(4)))

    first, *others = harness.builder.contexts
    assert others == [first] * 3
    assert (harness.context / "f").read_bytes() == first["f"]


async def test_disconnect_during_file_sync_fails_only_that_build(harness: ProtocolHarness) -> None:
    """The next build repairs the partial copy."""
    (harness.context / "f").write_text("whole")
    async with serve_session(
        harness.socket, "s", {FILES: _create_stalling_handler(harness.context)}
    ) as connection:
        build_task = asyncio.create_task(harness.build())
        await harness.builder.is_fetching.wait()
        connection.close()

        with pytest.raises(Unavailable):
            await build_task

    async with serve_session(harness.socket, "s", {FILES: create_sync_handler(harness.context)}):
        await harness.build("next")
    assert harness.builder.contexts[-1]["f"] == b"whole"


def _create_stalling_handler(root: Path) -> Handler:
    """Return a handler that sends the Dockerfile, but never finishes listing the context."""

    async def send(call: Call) -> None:
        if call.header("dir-name") == "dockerfile":
            await create_sync_handler(root)(call)
            return
        await call.send(Packet(stat=Stat(path=b"f", size=5, mode=0o644)).SerializeToString())
        await asyncio.Event().wait()

    return send


async def test_file_that_changes_while_it_is_sent_is_fetched_again(
    harness: ProtocolHarness,
) -> None:
    """The copy's size differs from the listed size, so the next build requests it again."""

    async def send_growing_file(call: Call) -> None:
        if call.header("dir-name") == "dockerfile":
            await create_sync_handler(harness.context)(call)
            return
        entry = Stat(path=b"f", size=1, mode=0o644, modTime=5)
        await call.send(Packet(stat=entry).SerializeToString(), Packet().SerializeToString())
        (request_packet,) = await call.receive()
        assert Packet.FromString(request_packet).type == Packet.PACKET_REQ
        for data in (b"grown", b""):
            packet = Packet(type=Packet.PACKET_DATA, ID=0, data=data)
            await call.send(packet.SerializeToString())
        await call.receive()

    async with serve_session(harness.socket, "s", {FILES: send_growing_file}):
        await harness.build("one")
        await harness.build("two")

    assert harness.builder.contexts == [{"f": b"grown"}] * 2


async def test_request_without_an_upgrade_is_refused(harness: ProtocolHarness) -> None:
    for target in ("/grpc", "/session"):
        reply = await served.Client(harness.socket).request("POST", target)

        assert reply.status == 400


async def test_solve_without_frontend_or_gateway_client_times_out(
    harness: ProtocolHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("engine.builder.buildkit.builds._GATEWAY_TIMEOUT_S", 0)

    with pytest.raises(InvalidArgument, match="specifies no frontend"):
        await harness.build(Frontend="")


async def test_deprecated_fields_and_request_cache_imports_are_honored(
    harness: ProtocolHarness,
) -> None:
    cache = CacheOptions(
        ExportRefDeprecated="r.test/out",
        ExportAttrsDeprecated={"mode": "max"},
        ImportRefsDeprecated=["r.test/old"],
        Imports=[{"Type": "registry", "Attrs": {"ref": ref}} for ref in ("r.test/a", "r.test/b")],
    )
    async with serve_session(harness.socket, "s", {FILES: create_sync_handler(harness.context)}):
        await harness.build(
            Cache=cache,
            FrontendAttrs={"cache-from": "r.test/a", "hostname": "h", "unheard": "1"},
            ExporterDeprecated="image",
            ExporterAttrsDeprecated={"name": "a"},
        )

    [request], [export] = harness.builder.requests, harness.builder.exports
    imported = [entry.attributes["ref"] for entry in request.cache_from]
    assert imported == ["r.test/a", "r.test/b", "r.test/old"]
    assert [entry.attributes for entry in request.cache_to] == [
        {"ref": "r.test/out", "mode": "max"}
    ]
    assert (export.kind, export.attributes) == ("image", {"name": "a"})
    assert request.options.hostname == "h"
    assert request.warnings == ("frontend option unheard is not supported and has no effect",)


async def test_session_without_method_list_is_still_called(harness: ProtocolHarness) -> None:
    """Dockerode opens its session without the headers that list methods."""
    handlers = {FILES: create_sync_handler(harness.context)}
    async with serve_session(harness.socket, "s", handlers, lists_methods=False):
        await harness.build()

    assert harness.builder.contexts == [{"Dockerfile": b"COPY . /\n"}]
