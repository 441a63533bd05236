"""The audit log behind a real server: which requests it records, when, and with which result."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any

import pytest
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from skep.api.access.control import AccessControl
from skep.api.access.principal import SYSTEM, Principal, PrincipalKind
from skep.api.access.request import AccessRequest, AccessResult, OwnedObject
from skep.api.access.table import find_operation
from skep.api.audit import writer
from skep.api.audit.recorder import DAEMON, AuditEnv, AuditRecorder
from skep.api.errors import InvalidArgument, NotFound, NotModified, Unavailable
from skep.api.http.app import Api
from skep.api.http.bodies import EmptyResponse, JsonResponse, StreamResponse, body
from skep.api.http.enforcer import PolicyEnforcer
from skep.api.http.hijack import Duplex, UpgradeResponse
from skep.api.http.principals import PRINCIPAL_KEY, annotate, delegate_audit
from skep.api.http.query import Arguments, Form
from skep.api.http.routing import Router
from skep.api.progress import error_line, status_line
from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from skep.api.types.services import ServiceSpec
from tests.api.served import Client, serve
from tests.fakes.access import user

ROOT = Principal(PrincipalKind.UNIX_USER, "root@host", uid=0)
POLICY = AccessPolicy(
    Scopes=[AccessScope(Name="shop")],
    Grants=[
        Grant(User="unix:ann", Role="admin", Scope="*"),
        Grant(User="unix:eve", Role="viewer", Scope="*"),
    ],
)
SECRET = "hunter2"

router = Router()


class Retried(Unavailable):
    """The request had no effect."""


class Lost(Unavailable):
    """The request may have had an effect."""


ERRORS = {
    "missing": NotFound("no such service"),
    "retried": Retried("not the leader"),
    "lost": Lost("the leader was lost"),
    "bug": KeyError(SECRET),
    "same": NotModified(""),
}


@router.post("/services/create")
async def create(spec: Annotated[ServiceSpec, body(ServiceSpec)]) -> Response:
    if spec.Name == "invalid":
        raise InvalidArgument(f"invalid environment variable: ={SECRET}")
    return JsonResponse({"ID": "id-of-web"}, 201)


@router.post("/services/{ref}/rollout/{verb}")
async def control(request: Request, ref: str, verb: str) -> Response:
    if ref in ERRORS:
        raise ERRORS[ref]
    if ref == "delegated":
        delegate_audit(request.scope)
    return JsonResponse({"message": "in use"}, 409) if ref == "busy" else EmptyResponse()


@router.get("/services")
@router.get("/swarm")
@router.delete("/cluster/access")
@router.post("/cluster/access")
async def respond(request: Request) -> Response:
    request.app.state.source.policy = None if request.method == "DELETE" else POLICY
    return EmptyResponse(200)


@router.post("/volumes/prune")
async def prune() -> Response:
    return JsonResponse({"VolumesDeleted": ["a", "b"]})


@router.post("/containers/{ref}/kill")
async def kill(ref: str, query: Form) -> Response:
    return EmptyResponse()


@router.post("/images/create")
@router.get("/services/web/logs")
async def stream(request: Request) -> Response:
    async def iter_lines() -> AsyncIterator[bytes]:
        yield status_line("working")
        match request.query_params.get("tag"):
            case "bad":
                yield error_line("manifest unknown")
            case "endless":
                await asyncio.Event().wait()
            case "broken":
                raise Unavailable("the node is down")

    return StreamResponse(iter_lines())


@router.post("/exec/{ref}/start")
async def start_exec(request: Request, ref: str) -> Response:
    async def run(client: Duplex) -> None:
        await client.read()
        annotate(request.scope, exit_code=0)

    return UpgradeResponse(run)


class Source:
    """A policy without credentials."""

    policy: AccessPolicy | None = POLICY

    def get_policy(self) -> AccessPolicy | None:
        return self.policy

    def find_credential(self, credential_id: str) -> None:
        return None


def find_owner(request: AccessRequest) -> OwnedObject:
    if request.target not in {"web", "id-of-web"}:
        raise NotFound("no such object")
    return OwnedObject("shop", "id-of-web", "web")


@dataclass
class Server:
    """The routes above with an audit log. Requests come from `principal`."""

    directory: Path
    source: Source
    recorder: AuditRecorder
    client: Client
    principal: Principal = ROOT

    def read(self, series: str = "requests") -> list[dict[str, Any]]:
        paths = sorted(self.directory.glob(f"daemon-{series}-*"))
        return [json.loads(line) for path in paths for line in path.read_bytes().splitlines()]

    def pick(self, *fields: str) -> list[tuple[Any, ...]]:
        return [tuple(record[name] for name in fields) for record in self.read()]

    async def wait_for(self, count: int) -> None:
        async with asyncio.timeout(20):
            while len(self.read()) < count:  # noqa: ASYNC110 - a thread writes the file
                await asyncio.sleep(0.005)

    async def promote(self, ref: str = "web") -> int:
        return (await self.client.request("POST", f"/services/{ref}/rollout/promote")).status

    async def list_warnings(self) -> list[str]:
        return (await self.recorder.search(Arguments([]))).Warnings


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[Server]:
    source, directory = Source(), tmp_path / "audit"
    recorder = AuditRecorder(
        AuditEnv(
            directory=directory,
            process=DAEMON,
            source=source,
            find_owner=find_owner,
            retried_errors=(Retried,),
            unknown_errors=(Lost,),
        )
    )
    app = Api(AccessControl(PolicyEnforcer(source, find_owner), recorder))
    app.state.source = source
    app.include_router(router)

    async def call(scope: Scope, receive: Receive, send: Send) -> None:
        await app({**scope, "state": {PRINCIPAL_KEY: running.principal}}, receive, send)

    async with serve(call, tmp_path / "api.sock") as client:
        running = Server(directory, source, recorder, client)
        yield running
    await recorder.close()


async def test_write_is_in_the_file_when_its_response_arrives(server: Server) -> None:
    await server.promote("id-of-web")

    [record] = server.read()
    assert {**record, "ID": "", "Time": ""} == {
        "Version": 1, "ID": "", "Time": "", "User": "unix:root", "Credential": "unix-user",
        "CredentialID": "", "From": "host", "Node": os.uname().nodename,
        "Operation": "RolloutControl", "Verb": "control", "Kind": "rollout", "Object": "web",
        "ObjectID": "id-of-web", "Stack": "shop", "ScopeID": "shop",
        "Details": {"command": "promote"}, "Result": "succeeded", "Status": 204, "Error": "",
    }  # fmt: skip
    modes = [
        path.stat().st_mode & 0o777 for path in (server.directory, *server.directory.iterdir())
    ]
    assert modes == [0o700, 0o600]


@pytest.mark.parametrize(
    ("ref", "expected"),
    [
        ("missing", [("failed", 404, "no such service")]),
        ("busy", [("failed", 409, "in use")]),
        ("lost", [("unknown", 503, "the leader was lost")]),
        ("bug", [("failed", 0, "KeyError")]),
        ("same", [("succeeded", 304, "")]),
        ("retried", []),
        ("delegated", []),
    ],
)
async def test_result_follows_the_response(server: Server, ref: str, expected: list[Any]) -> None:
    await server.promote(ref)

    assert server.pick("Result", "Status", "Error") == expected


@pytest.mark.parametrize(
    ("tag", "result", "error"), [("good", "succeeded", ""), ("bad", "failed", "manifest unknown")]
)
async def test_progress_stream_is_recorded_before_its_end(
    server: Server, tag: str, result: str, error: str
) -> None:
    await server.client.request("POST", f"/images/create?fromImage=app&tag={tag}")

    assert server.pick("Object", "Details", "Result", "Error") == [
        ("app", {"tag": tag}, result, error)
    ]


async def test_abandoned_pull_is_cancelled(server: Server) -> None:
    reader, sender = await server.client.open()
    sender.write(b"POST /images/create?tag=endless HTTP/1.1\r\n\r\n")
    await reader.readuntil(b"working")

    sender.close()

    await server.wait_for(1)
    assert server.pick("Result") == [("cancelled",)]


@pytest.mark.parametrize(
    ("tag", "results"), [("good", ["succeeded"]), ("broken", ["succeeded", "failed"])]
)
async def test_read_of_logs_has_a_second_record_only_if_it_breaks(
    server: Server, tag: str, results: list[str]
) -> None:
    await server.client.request("GET", f"/services/web/logs?tag={tag}")

    assert [record["Result"] for record in server.read()] == results


async def test_exec_is_recorded_at_its_start_and_its_end(server: Server) -> None:
    reader, sender = await server.client.open()
    sender.write(b"POST /exec/web/start HTTP/1.1\r\nConnection: Upgrade\r\n\r\n")
    await reader.readuntil(b"\r\n\r\n")
    assert server.pick("Result") == [("started",)]

    sender.close()

    await server.wait_for(2)
    start, end = server.read()
    assert (end["ID"], end["Result"], end["Details"]) == (
        start["ID"],
        "succeeded",
        {"exit_code": 0},
    )


async def test_create_names_its_object_and_hides_values(server: Server) -> None:
    task = {"ContainerSpec": {"Image": "app:2", "Env": [f"PASSWORD={SECRET}"]}}
    for name in ("web", "invalid"):
        spec = {
            "Name": name,
            "Labels": {"com.docker.stack.namespace": "blog"},
            "TaskTemplate": task,
            "Mode": {"Replicated": {"Replicas": 0}},
        }
        headers = f"Content-Type: application/json\r\nX-Registry-Auth: {SECRET}\r\n"
        await server.client.request("POST", "/services/create", json.dumps(spec).encode(), headers)

    details = {"image": "app:2", "replicas": 0}
    assert server.pick("Object", "ObjectID", "Stack", "Details", "Status") == [
        ("web", "id-of-web", "shop", details, 201),
        ("invalid", "", "blog", details, 400),
    ]
    assert SECRET not in str(server.read())


async def test_text_stays_in_its_field_and_is_bounded(server: Server) -> None:
    form = "Content-Type: application/x-www-form-urlencoded\r\n"

    await server.client.request(
        "POST", f"/containers/%22%1b{'x' * 5000}/kill", b"signal=%0a" + b"y" * 5000, form
    )

    assert server.pick("Object", "Details") == [
        (f'"\x1b{"x" * 254}...', {"signal": f"\n{'y' * 1023}..."})
    ]


async def test_refusals_have_files_of_their_own(server: Server) -> None:
    server.principal = user("bob@host")

    statuses = [await server.promote(), (await server.client.request("GET", "/services")).status]

    assert (statuses, server.read()) == ([403, 403], [])
    assert [
        (r["User"], r["Stack"], r["Details"], r["Result"]) for r in server.read("refusals")
    ] == [
        ("unix:bob", "shop", {"command": "promote"}, "refused"),
        ("unix:bob", "", {}, "refused"),
    ]


async def test_plain_reads_and_skeps_own_requests_are_not_recorded(server: Server) -> None:
    await server.client.request("GET", "/services")
    server.principal = SYSTEM
    await server.promote()

    assert not server.directory.exists()


async def test_read_of_the_swarm_is_recorded_only_if_it_shows_tokens(server: Server) -> None:
    for server.principal in (user("eve@host"), user("ann@host")):
        assert (await server.client.request("GET", "/swarm")).status == 200

    assert server.pick("User", "Verb") == [("unix:ann", "reveal")]


async def test_prune_names_the_removed_objects(server: Server) -> None:
    await server.client.request("POST", "/volumes/prune")

    assert server.pick("Details") == [({"removed": ["a", "b"]},)]


async def test_log_is_on_from_the_first_policy_to_its_removal(server: Server) -> None:
    server.source.policy = None

    await server.promote()
    await server.client.request("POST", "/cluster/access")
    await server.promote()
    await server.client.request("DELETE", "/cluster/access")
    await server.promote()

    assert [record["Kind"] for record in server.read()] == ["access", "rollout", "access"]


async def test_records_wait_for_the_disk_and_then_only_root_may_write(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writer, "MAX_BACKLOG_BYTES", 500)
    monkeypatch.setattr(writer, "_RETRY_INTERVAL_S", 0.01)
    server.directory.touch()
    server.principal = user("ann@host")

    statuses = [await server.promote() for _ in range(3)]
    server.principal = ROOT
    statuses.append(await server.promote())
    warnings = await server.list_warnings()
    server.directory.unlink()

    assert statuses == [204, 204, 503, 204]
    assert warnings[-1].endswith("2 records wait in memory, and 1 are lost")
    await server.wait_for(3)
    assert server.pick("User", "Operation") == [
        *[("unix:ann", "RolloutControl")] * 2,
        ("", "AuditRecordsLost"),
    ]
    assert await server.list_warnings() == []


async def test_token_in_place_of_a_name_is_hidden(server: Server) -> None:
    await server.promote("skep_once_" + "a" * 64)

    assert server.pick("Object") == [("skep_once_hidden",)]


async def test_revoked_stream_of_events_gets_no_record(server: Server) -> None:
    operation, _ = find_operation("GET", "/events")

    await server.recorder.record(AccessRequest(operation, ROOT), AccessResult.REVOKED, None)

    assert server.read() == []
