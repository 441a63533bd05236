"""Authorization plugins on real sockets, in front of a real server."""

from __future__ import annotations

import asyncio
import json
import threading
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated

import pytest
from fastapi import APIRouter, Request
from fastapi.middleware import Middleware
from starlette.responses import Response

from agent.access.replica import AccessReplica
from manager.routing.dependencies import body
from manager.server.app import create_app
from skep.api.access.control import ALLOW_ALL, AccessControl
from skep.api.errors import NotFound
from skep.api.http.bodies import JSON_LIMIT_BYTES, JsonResponse, StreamResponse
from skep.api.http.hijack import Duplex, UpgradeResponse
from skep.api.plugins.authorization import chain
from skep.api.plugins.authorization.chain import PluginGate
from skep.api.plugins.discovery import PluginDirectories
from skep.api.types.containers import ContainerCreateRequest
from tests.api.served import Client, serve
from tests.fakes.access import FakeAuditLog
from tests.support.authorization_plugin import AuthorizationPlugin, Call, run_authorization_plugin

JSON = "Content-Type: application/json\r\n"
PRIVILEGED = b'{"HostConfig":{"Privileged":true}}'
SECRET = "aHVudGVyMg=="

router = APIRouter()


@router.post("/containers/create")
async def create(
    request: Request, spec: Annotated[ContainerCreateRequest, body(ContainerCreateRequest)]
) -> Response:
    request.app.state.created.append(spec)
    return JsonResponse({"Id": "1"}, 201)


@router.post("/images/load")
async def load(request: Request) -> Response:
    return JsonResponse(sum([len(chunk) async for chunk in request.stream()]))


@router.get("/containers/{ref}/logs")
async def read_logs(ref: str) -> Response:
    async def iter_lines() -> AsyncIterator[bytes]:
        yield b"a line"

    if ref == "missing":
        raise NotFound("no such container")
    return StreamResponse(iter_lines())


@router.post("/exec/{ref}/start")
async def start_exec(ref: str) -> Response:
    async def greet(client: Duplex) -> None:
        await client.write(b"a line")

    return UpgradeResponse(greet)


@router.api_route("/{rest:path}", methods=["GET", "POST"])
async def respond_with_secret(rest: str) -> Response:
    return JsonResponse({"Token": SECRET})


@dataclass
class Daemon:
    """The routes above, behind the plugins in `names`."""

    plugin: AuthorizationPlugin
    client: Client
    names: tuple[str, ...] = ("first",)
    audit: FakeAuditLog = field(default_factory=FakeAuditLog)
    created: list[ContainerCreateRequest] = field(default_factory=list)

    async def create(self, content: bytes, *, is_chunked: bool) -> int:
        """Create a container on a connection that stays open; return the status."""
        framing = f"Content-Length: {len(content)}"
        if is_chunked:
            framing = "Transfer-Encoding: chunked"
            parts = (content[:5], content[5:], b"") if content else (b"",)
            content = b"".join(b"%x\r\n%b\r\n" % (len(part), part) for part in parts)
        reader, writer = await self.client.open()
        writer.write(
            f"POST /containers/create HTTP/1.1\r\n{JSON}{framing}\r\n\r\n".encode() + content
        )
        try:
            return int((await reader.readline()).split()[1])
        finally:
            writer.transport.abort()


@pytest.fixture
async def daemon(tmp_path: Path) -> AsyncIterator[Daemon]:
    with run_authorization_plugin(tmp_path / "first.sock") as plugin:
        running = Daemon(plugin, Client(tmp_path / "api"))
        access, directories = AccessControl(None, running.audit), PluginDirectories(tmp_path, ())
        gate = Middleware(PluginGate, lambda: running.names, access, AccessReplica(), directories)
        app = create_app([router], ALLOW_ALL, [gate])
        app.state.created = running.created
        async with serve(app, running.client.path):
            yield running


def pad(content: bytes, size_bytes: int) -> bytes:
    return b'{"Labels":{"a":"%b"},%b' % (b"x" * size_bytes, content[1:])


async def test_plugin_sees_the_request_and_then_the_response(daemon: Daemon) -> None:
    reply = await daemon.client.post_json("/v1.45//containers/%63reate/?name=a", b'{"Image":"b"}')

    before, after = daemon.plugin.calls
    assert (reply.status, reply.json()) == (201, {"Id": "1"})
    assert (before.method, before.request, before.get_body()) == (
        "AuthZReq",
        "POST /v1.45/containers/create?name=a",
        {"Image": "b"},
    )
    assert before.fields["RequestHeaders"]["Content-Type"] == "application/json"
    assert after.fields.items() >= {**before.fields, "ResponseStatusCode": 201}.items()
    assert (after.method, after.get_body("ResponseBody")) == ("AuthZRes", {"Id": "1"})


@pytest.mark.parametrize("is_chunked", [False, True], ids=["sized", "chunked"])
@pytest.mark.parametrize(
    ("content", "status"),
    [
        pytest.param(b"", 400, id="empty"),
        pytest.param(PRIVILEGED, 403, id="plain"),
        pytest.param(PRIVILEGED.lower(), 403, id="lower case"),
        pytest.param(PRIVILEGED.replace(b"s", b"\\u017f"), 403, id="folded key"),
        pytest.param(PRIVILEGED[:-1] + b',"hostconfig":{}}', 400, id="twice in two cases"),
        pytest.param(PRIVILEGED + b"{}", 400, id="two documents"),
        pytest.param(pad(PRIVILEGED, 2 << 20), 403, id="large"),
        pytest.param(pad(PRIVILEGED, JSON_LIMIT_BYTES), 413, id="too large"),
    ],
)
async def test_no_form_of_a_denied_body_is_carried_out(
    daemon: Daemon, content: bytes, status: int, is_chunked: bool
) -> None:
    assert (await daemon.create(content, is_chunked=is_chunked), daemon.created) == (status, [])


async def test_repeated_key_is_not_carried_out(daemon: Daemon) -> None:
    reply = await daemon.client.post_json(
        "/containers/create", PRIVILEGED[:-1] + b',"HostConfig":{}}'
    )

    assert (reply.status, daemon.created) == (400, [])


async def test_large_chunked_body_is_carried_out_as_it_was_judged(daemon: Daemon) -> None:
    await daemon.create(pad(b'{"Image":"b"}', 2 << 20), is_chunked=True)

    assert daemon.created[0].Labels == daemon.plugin.calls[0].get_body()["Labels"]


@pytest.mark.parametrize("media_type", ["text/plain", "application/x-www-form-urlencoded"])
async def test_body_that_plugins_would_not_see_is_refused(daemon: Daemon, media_type: str) -> None:
    headers = f"Content-Type: {media_type}\r\n{JSON}"

    reply = await daemon.client.request("POST", "/containers/a/kill", b"signal=KILL", headers)

    assert (reply.status, daemon.plugin.calls) == (400, [])


async def test_archive_of_any_size_passes_unseen(daemon: Daemon) -> None:
    reply = await daemon.client.post_json("/images/load", bytes(JSON_LIMIT_BYTES + 1))

    assert (reply.json(), daemon.plugin.calls[0].get_body()) == (JSON_LIMIT_BYTES + 1, None)


@pytest.mark.parametrize(
    ("target", "content"),
    [
        ("/auth", {"password": SECRET}),
        ("/cluster/access/login", {"Token": SECRET}),
        ("/swarm/unlock", {"UnlockKey": SECRET}),
        ("/swarm/join", {"jointoken": SECRET}),
        ("/swarm/init", {"Spec": {"CAConfig": {"SigningCAKey": SECRET}}}),
        ("/secrets/create", {"Name": "a", "DATA": SECRET}),
        ("/secrets/a/rotate", {"Data": SECRET}),
        (
            "/stacks/a/deploy",
            {"RegistryAuth": {"a": SECRET}, "Spec": {"Secrets": [{"data": SECRET}]}},
        ),
        ("/unknown", {"Token": SECRET}),
    ],
)
async def test_credentials_of_a_request_are_withheld(
    daemon: Daemon, target: str, content: object
) -> None:
    names = ("Authorization", "Cookie", "X-Registry-Auth", "X-Registry-Config", "Skep-Backup-Key")
    headers = JSON + "".join(f"{name}: {SECRET}\r\n" for name in names)

    reply = await daemon.client.request("POST", target, json.dumps(content).encode(), headers)

    call = daemon.plugin.calls[0]
    assert reply.status == 200
    assert SECRET not in f"{call.fields}{call.get_body()}"


@pytest.mark.parametrize(
    "route", ["GET /swarm", "GET /swarm/unlockkey", "POST /cluster/access/tokens", "POST /auth"]
)
async def test_credentials_of_a_response_are_withheld(daemon: Daemon, route: str) -> None:
    await daemon.client.request(*route.split())

    assert "ResponseBody" not in daemon.plugin.calls[1].fields


@pytest.mark.parametrize("route", ["GET /info", "GET /containers/a/logs", "POST /exec/a/start"])
async def test_denied_response_never_reaches_the_client(daemon: Daemon, route: str) -> None:
    assert (await daemon.client.request(*route.split())).status == 200
    daemon.plugin.decide = lambda call: {"Allow": call.method == "AuthZReq", "Msg": "not\x1b you"}

    reply = await daemon.client.request(*route.split())

    message = "authorization denied by plugin first: not you"
    assert (reply.status, reply.json()) == (403, {"message": message})
    assert [result for *_, result in await daemon.audit.take()] == ["refused"]


async def test_token_in_place_of_an_id_is_hidden(daemon: Daemon) -> None:
    await daemon.client.request("DELETE", "/cluster/access/credentials/skep_" + "a" * 64)

    assert daemon.plugin.calls[0].fields["RequestUri"] == "/cluster/access/credentials/skep_hidden"


async def test_plugin_learns_of_an_error_but_cannot_change_it(daemon: Daemon) -> None:
    daemon.plugin.decide = lambda call: {"Allow": call.method == "AuthZReq"}

    reply = await daemon.client.request("GET", "/containers/missing/logs")

    assert (reply.status, daemon.plugin.calls[1].fields["ResponseStatusCode"]) == (404, 404)


@pytest.mark.parametrize(
    ("answer", "status"),
    [({}, 403), (None, 403), ({"Allow": "true"}, 500), ({"Allow": True, "Err": "no disk"}, 500)],
)
async def test_only_a_clear_yes_allows(daemon: Daemon, answer: object, status: int) -> None:
    daemon.plugin.decide = lambda _: answer

    reply = await daemon.client.post_json("/containers/create", b"{}")

    assert (reply.status, daemon.created) == (status, [])


async def test_slow_plugin_refuses(daemon: Daemon, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(chain, "TIMEOUT_S", 0.05)
    is_over = threading.Event()
    daemon.plugin.decide = lambda _: {"Allow": is_over.wait()}

    reply = await daemon.client.request("GET", "/info")
    is_over.set()

    assert (reply.status, reply.json()["message"]) == (
        500,
        "plugin first failed with error: AuthZPlugin.AuthZReq: cannot reach the plugin: "
        "no response within 0.05 s",
    )


async def test_all_plugins_must_agree_until_a_reload_removes_them(
    daemon: Daemon, tmp_path: Path
) -> None:
    async def get_status() -> int:
        return (await daemon.client.request("GET", "/info")).status

    daemon.names = ("first", "second")
    statuses = [await get_status()]
    with run_authorization_plugin(tmp_path / "second.sock") as second:
        statuses.append(await get_status())
        second.decide = lambda _: {"Allow": False}
        statuses.append(await get_status())
    daemon.names = ()
    statuses.append(await get_status())

    assert statuses == [500, 200, 403, 200]


async def test_plugin_may_call_the_daemon_while_it_decides(daemon: Daemon) -> None:
    loop, count = asyncio.get_running_loop(), 20
    barrier = threading.Barrier(count)

    def decide(call: Call) -> object:
        if call.request == "GET /info" and call.method == "AuthZReq":
            barrier.wait(20)
            request = daemon.client.request("GET", "/version")
            asyncio.run_coroutine_threadsafe(request, loop).result()
        return {"Allow": True}

    daemon.plugin.decide = decide

    replies = await asyncio.gather(*(daemon.client.request("GET", "/info") for _ in range(count)))

    assert {reply.status for reply in replies} == {200}
