"""BuildKit's protocol by a client that does more than docker's: old ways, and bad ones."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from api.errors import InvalidArgument, NotFound, SkepError, Unavailable, Unsupported
from api.http.app import Api
from engine.builder.buildkit.http2.call import Call
from engine.builder.buildkit.http2.client import Client
from engine.builder.buildkit.http2.server import Handler
from engine.routes import buildkit
from process.tasks import cancel
from protos.buildkit.control_pb2 import CacheOptions, Exporter, SolveRequest, SolveResponse
from protos.buildkit.files_pb2 import Packet, Stat
from tests.api import served
from tests.fakes.builder import DIGEST, FakeBuilder
from tests.fakes.buildkit_client import FILES, calling, folder_of, offering
from tests.fakes.carrier import SocketCarrier, exchanged

SOLVE = "/moby.buildkit.v1.Control/Solve"


@dataclass
class Bed:
    """Build routes on a socket, a connection for calls, and a folder to build."""

    builder: FakeBuilder
    socket: Path
    calls: Client
    context: Path

    async def build(self, ref: str = "r", **fields: object) -> dict[str, str]:
        """Build the old way, with everything in one call; return the exporter's response."""
        request = SolveRequest(
            **{"Ref": ref, "Session": "s", "Frontend": "dockerfile.v0", **fields}
        )
        (answer,) = await exchanged(self.calls, SOLVE, [request.SerializeToString()])
        return dict(SolveResponse.FromString(answer).ExporterResponse)


@pytest.fixture
async def bed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Bed]:
    """Lend the routes."""
    builder, app = FakeBuilder(tmp_path), Api()
    app.state.build_server = builder.create_server(monkeypatch)
    app.include_router(buildkit.router)
    context = tmp_path / "context"
    context.mkdir()
    (context / "Dockerfile").write_text("COPY . /\n")
    socket = tmp_path / "daemon.sock"
    async with served.serve(app, socket), calling(socket) as calls:
        yield Bed(builder, socket, calls, context)


async def test_everything_in_one_call(bed: Bed) -> None:
    """Clients before 2022 build so."""
    async with offering(bed.socket, "s", {FILES: folder_of(bed.context)}):
        response = await bed.build(Exporters=[Exporter(Type="moby", Attrs={"name": "a"})])

    assert DIGEST == response["containerimage.digest"]
    assert [{"Dockerfile": b"COPY . /\n"}] == bed.builder.contexts


async def test_version_may_stand_in_the_path(bed: Bed) -> None:
    handlers = {FILES: folder_of(bed.context)}
    async with (
        offering(bed.socket, "s", handlers, "/v1.47/session"),
        calling(bed.socket, "/v1.47/grpc") as calls,
    ):
        bed.calls = calls

        assert {} == await bed.build()


async def test_http2_needs_no_upgrade(bed: Bed) -> None:
    """So do clients that know API 1.53."""
    carrier = SocketCarrier(*await asyncio.open_unix_connection(bed.socket))
    bed.calls = Client(carrier)
    serving = asyncio.create_task(bed.calls.serve())
    async with offering(bed.socket, "s", {FILES: folder_of(bed.context)}):
        assert {} == await bed.build()

    carrier.close()
    await cancel(serving)


async def test_session_that_comes_late_is_waited_for(bed: Bed) -> None:
    building = asyncio.create_task(bed.build())
    await asyncio.sleep(0)

    async with offering(bed.socket, "s", {FILES: folder_of(bed.context)}):
        assert {} == await building


async def test_session_that_never_comes_is_named(bed: Bed, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("engine.builder.buildkit.sessions._FIND_TIMEOUT_S", 0)

    with pytest.raises(NotFound, match="no active session for s"):
        await bed.build()


async def test_build_of_a_name_that_runs_is_refused(bed: Bed) -> None:
    (bed.context / "Dockerfile").write_text("RUN sleep\n")
    async with offering(bed.socket, "s", {FILES: folder_of(bed.context)}):
        first = asyncio.create_task(bed.build())
        await bed.builder.is_sleeping.wait()

        with pytest.raises(SkepError, match="exists already"):
            await bed.build()
        first.cancel()
        await bed.builder.was_cancelled.wait()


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
async def test_bad_request_is_refused(
    bed: Bed, fields: dict[str, object], error: type[SkepError]
) -> None:
    async with offering(bed.socket, "s", {FILES: folder_of(bed.context)}):
        with pytest.raises(error):
            await bed.build(**fields)

        assert {} == await bed.build("next")


async def test_two_builds_of_a_folder_at_once_do_not_meet(bed: Bed) -> None:
    (bed.context / "f").write_bytes(os.urandom(1 << 20))
    async with offering(bed.socket, "s", {FILES: folder_of(bed.context)}):
        await asyncio.gather(*(bed.build(str(number)) for number in range(4)))

    first, *others = bed.builder.contexts
    assert [first] * 3 == others
    assert (bed.context / "f").read_bytes() == first["f"]


async def test_client_that_dies_while_it_sends_ends_its_build_alone(bed: Bed) -> None:
    """What it had sent is put right by the next build."""
    (bed.context / "f").write_text("whole")
    async with offering(bed.socket, "s", {FILES: _dying(bed.context)}) as connection:
        building = asyncio.create_task(bed.build())
        await bed.builder.is_fetching.wait()
        connection.close()

        with pytest.raises(Unavailable):
            await building

    async with offering(bed.socket, "s", {FILES: folder_of(bed.context)}):
        await bed.build("next")
    assert b"whole" == bed.builder.contexts[-1]["f"]


def _dying(root: Path) -> Handler:
    """Return the method that sends a Dockerfile, and of a context a list without an end."""

    async def send(call: Call) -> None:
        if call.header("dir-name") == "dockerfile":
            await folder_of(root)(call)
            return
        await call.send(Packet(stat=Stat(path=b"f", size=5, mode=0o644)).SerializeToString())
        await asyncio.Event().wait()

    return send


async def test_file_that_changes_while_it_is_sent_is_fetched_again(bed: Bed) -> None:
    """Its size tells the next build that the copy is not what was listed."""

    async def growing(call: Call) -> None:
        if call.header("dir-name") == "dockerfile":
            await folder_of(bed.context)(call)
            return
        entry = Stat(path=b"f", size=1, mode=0o644, modTime=5)
        await call.send(Packet(stat=entry).SerializeToString(), Packet().SerializeToString())
        (asked,) = await call.receive()
        assert Packet.PACKET_REQ == Packet.FromString(asked).type
        for data in (b"grown", b""):
            packet = Packet(type=Packet.PACKET_DATA, ID=0, data=data)
            await call.send(packet.SerializeToString())
        await call.receive()

    async with offering(bed.socket, "s", {FILES: growing}):
        await bed.build("one")
        await bed.build("two")

    assert [{"f": b"grown"}] * 2 == bed.builder.contexts


async def test_request_without_an_upgrade_is_refused(bed: Bed) -> None:
    for target in ("/grpc", "/session"):
        reply = await served.Client(bed.socket).request("POST", target)

        assert 400 == reply.status


async def test_solve_without_frontend_and_gateway_client_ends(
    bed: Bed, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("engine.builder.buildkit.builds._GATEWAY_TIMEOUT_S", 0)

    with pytest.raises(InvalidArgument, match="names no frontend"):
        await bed.build(Frontend="")


async def test_deprecated_fields_and_cache_imports_of_the_request_count(bed: Bed) -> None:
    cache = CacheOptions(
        ExportRefDeprecated="r.test/out",
        ExportAttrsDeprecated={"mode": "max"},
        ImportRefsDeprecated=["r.test/old"],
        Imports=[{"Type": "registry", "Attrs": {"ref": ref}} for ref in ("r.test/a", "r.test/b")],
    )
    async with offering(bed.socket, "s", {FILES: folder_of(bed.context)}):
        await bed.build(
            Cache=cache,
            FrontendAttrs={"cache-from": "r.test/a", "hostname": "h", "unheard": "1"},
            ExporterDeprecated="image",
            ExporterAttrsDeprecated={"name": "a"},
        )

    [request], [export] = bed.builder.requests, bed.builder.exports
    imported = [each.attributes["ref"] for each in request.cache_from]
    assert imported == ["r.test/a", "r.test/b", "r.test/old"]
    assert [each.attributes for each in request.cache_to] == [{"ref": "r.test/out", "mode": "max"}]
    assert (export.kind, export.attributes) == ("image", {"name": "a"})
    assert request.options.hostname == "h"
    assert request.warnings == ("frontend option unheard is not supported and has no effect",)


async def test_session_that_lists_no_methods_is_asked_anyway(bed: Bed) -> None:
    """Dockerode opens its session without the headers that list methods."""
    handlers = {FILES: folder_of(bed.context)}
    async with offering(bed.socket, "s", handlers, lists_methods=False):
        await bed.build()

    assert bed.builder.contexts == [{"Dockerfile": b"COPY . /\n"}]
