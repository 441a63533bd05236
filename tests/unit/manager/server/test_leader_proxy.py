"""Reads are served on any manager, writes by the leader, and nothing hangs without one."""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path

import pytest
from fastapi import APIRouter, FastAPI, Request
from starlette.responses import Response
from starlette.types import Message, Scope

from manager.raft.leadership import ApiRequest, ApiResponse
from manager.raft.proposals import NotDone, NotLeader, OutcomeUnknown
from manager.routing.local_call import serve_local
from manager.server import leader_proxy
from manager.server.app import create_app
from manager.server.leader_proxy import serve_forwarded
from skep.api.access.control import ALLOW_ALL
from skep.api.access.operation import Operation, Server
from skep.api.http.bodies import JsonResponse
from tests.api.served import serve
from tests.fakes.leadership import FakeLeader, FakeLeadership
from tests.fakes.manager_app import list_middleware
from tests.fakes.small_cluster import SmallCluster

NO_LEADER = "The swarm does not have a leader."


def _app(leadership: FakeLeadership, leader: FakeLeader, failures: list[Exception]) -> FastAPI:
    router = APIRouter()

    @router.get("/things")
    async def get_things() -> JsonResponse:
        return JsonResponse(["here"])

    @router.post("/things/create")
    async def make_thing(request: Request) -> Response:
        text = (await request.body()).decode()
        if failures:
            raise failures.pop(0)
        return JsonResponse({"made": text}, status=201)

    @router.get("/health/live")
    async def live() -> JsonResponse:
        return JsonResponse("alive")

    return create_app(
        [router], ALLOW_ALL, list_middleware(SmallCluster().store, leadership, leader)
    )


class ProxyHarness:
    """One manager's application, with fake leadership and a fake client for the leader."""

    def __init__(self, leadership: FakeLeadership, leader: FakeLeader) -> None:
        self.leadership = leadership
        self.leader = leader
        self.failures: list[Exception] = []
        self.app = _app(leadership, leader, self.failures)

    async def post(self, path: Path, content: bytes = b'"x"') -> tuple[int, object]:
        async with serve(self.app, path / "s") as client:
            response = await client.post_json("/v1.44/things/create?a=%20b", content)
            return response.status, response.json()


def _follower_of(address: str | None) -> FakeLeadership:
    return FakeLeadership(is_leader=False, leader_address=address)


async def test_read_waits_for_the_barrier(tmp_path: Path) -> None:
    """Without the barrier, a follower could return stale state."""
    harness = ProxyHarness(_follower_of("a:1"), FakeLeader())

    async with serve(harness.app, tmp_path / "s") as client:
        response = await client.request("GET", "/things")

    assert (response.status, response.json(), harness.leadership.barriers) == (200, ["here"], 1)


async def test_read_without_a_leader_is_refused_with_dockers_message(tmp_path: Path) -> None:
    harness = ProxyHarness(_follower_of(None), FakeLeader())

    async with serve(harness.app, tmp_path / "s") as client:
        response = await client.request("GET", "/things")

    assert response.status == 503
    assert NO_LEADER in response.json()["message"]


async def test_health_is_served_without_a_leader(tmp_path: Path) -> None:
    harness = ProxyHarness(_follower_of(None), FakeLeader())

    async with serve(harness.app, tmp_path / "s") as client:
        response = await client.request("GET", "/health/live")

    assert response.json() == "alive"


async def test_leader_serves_a_write_itself(tmp_path: Path) -> None:
    harness = ProxyHarness(FakeLeadership(), FakeLeader())

    assert await harness.post(tmp_path) == (201, {"made": '"x"'})


async def test_follower_forwards_a_write_unchanged(tmp_path: Path) -> None:
    async def respond(request: ApiRequest) -> ApiResponse:
        return ApiResponse(201, ((b"content-type", b"application/json"),), b'"from a"')

    harness = ProxyHarness(_follower_of("a:1"), FakeLeader({"a:1": respond}))

    assert await harness.post(tmp_path) == (201, "from a")
    [(_, request)] = harness.leader.requests
    assert (request.method, request.path) == ("POST", "/v1.44/things/create")
    assert (request.query, request.body) == (b"a=%20b", b'"x"')
    assert (b"content-type", b"application/json") in request.headers


async def test_write_that_was_not_done_is_retried_on_the_next_leader(tmp_path: Path) -> None:
    harness = ProxyHarness(FakeLeadership(), FakeLeader())

    async def respond(request: ApiRequest) -> ApiResponse:
        return ApiResponse(201, (), b'"from b"')

    async def refuse(request: ApiRequest) -> ApiResponse:
        harness.leadership.set_leader(is_leader=False, leader_address="b:1")
        raise NotLeader

    harness.leader.managers = {"a:1": refuse, "b:1": respond}
    harness.leadership.set_leader(is_leader=False, leader_address="a:1")

    assert await harness.post(tmp_path) == (201, "from b")


async def test_dropped_proposal_is_retried_with_its_body(tmp_path: Path) -> None:
    harness = ProxyHarness(FakeLeadership(), FakeLeader())
    harness.failures.append(NotDone("dropped"))

    assert await harness.post(tmp_path, b'"y"') == (201, {"made": '"y"'})


async def test_write_without_a_leader_times_out(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(leader_proxy, "LEADER_WAIT_S", 0.2)
    harness = ProxyHarness(_follower_of(None), FakeLeader())

    status, content = await harness.post(tmp_path)

    assert status == 503
    assert NO_LEADER in str(content)


async def test_forwarded_write_times_out_only_after_entries_have_stopped_arriving(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(leader_proxy, "_FORWARD_TIMEOUT_S", 0.01)
    harness = ProxyHarness(_follower_of("a:1"), FakeLeader())
    harness.leader.managers["a:1"] = lambda _request: asyncio.Future()
    counts = [0, 100_000, 200_000, 200_000]
    monkeypatch.setattr(harness.leadership, "count_slow_link_bytes", lambda: counts.pop(0))

    _, content = await harness.post(tmp_path)

    assert (counts, content) == ([], {"message": OutcomeUnknown().message})


async def test_leader_lost_during_a_request_leaves_the_outcome_unknown(tmp_path: Path) -> None:
    """The change may be in the new leader's log: a retry could apply it twice."""
    harness = ProxyHarness(_follower_of("a:1"), FakeLeader())

    async def vanish(request: ApiRequest) -> ApiResponse:
        harness.leadership.set_leader(is_leader=False, leader_address="b:1")
        await asyncio.Event().wait()
        raise AssertionError

    harness.leader.managers = {"a:1": vanish}

    status, content = await harness.post(tmp_path)

    assert status == 503
    assert "it is unknown whether the change was made" in str(content)
    assert len(harness.leader.requests) == 1


async def test_leader_lost_before_the_connection_allows_a_retry(
    tmp_path: Path,
) -> None:
    """A dead leader accepts no connection, so nothing was sent to it."""
    harness = ProxyHarness(_follower_of("dead:1"), FakeLeader())

    async def respond(request: ApiRequest) -> ApiResponse:
        return ApiResponse(201, (), b'"from b"')

    harness.leader.managers = {"b:1": respond}
    loop = asyncio.get_running_loop()
    loop.call_later(
        0.1, lambda: harness.leadership.set_leader(is_leader=False, leader_address="b:1")
    )

    assert await harness.post(tmp_path) == (201, "from b")


async def test_response_just_after_a_change_of_leader_is_used(tmp_path: Path) -> None:
    harness = ProxyHarness(_follower_of("a:1"), FakeLeader())

    async def respond(request: ApiRequest) -> ApiResponse:
        harness.leadership.set_leader(is_leader=False, leader_address="b:1")
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        return ApiResponse(201, (), b'"just in time"')

    harness.leader.managers = {"a:1": respond}

    assert await harness.post(tmp_path) == (201, "just in time")


async def test_forwarded_request_is_not_forwarded_again() -> None:
    """Two managers that each take the other for the leader must not loop."""
    harness = ProxyHarness(_follower_of("a:1"), FakeLeader())
    forwarded = leader_proxy.ForwardedState()
    sent: list[Message] = []

    async def receive() -> Message:
        return {"type": "http.request", "body": b"1", "more_body": False}

    async def send(message: Message) -> None:
        sent.append(message)

    scope: Scope = {
        "type": "http",
        "method": "POST",
        "path": "/things/create",
        "query_string": b"",
        "headers": [],
        "client": None,
        "state": {leader_proxy.FORWARDED_KEY: forwarded},
    }
    await harness.app(scope, receive, send)

    assert isinstance(forwarded.not_done, NotLeader)
    assert sent[0]["status"] == 503
    assert not harness.leader.requests


async def test_leader_without_the_operation_is_named_as_the_cause() -> None:
    """The harness has no such route, like an older release."""
    leader = ProxyHarness(FakeLeadership(), FakeLeader())
    follower = ProxyHarness(
        _follower_of("a:1"), FakeLeader({"a:1": partial(serve_forwarded, leader.app)})
    )

    response = await serve_local(
        follower.app, ApiRequest("POST", "/secrets/a/update", b"", (), b"")
    )

    assert response.status == 409
    assert b"the leader runs an older version of Skep" in response.body


async def test_read_from_the_leaders_memory_is_repeated_if_its_response_is_lost(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    row = Operation("ThingList", "GET /things", "list", "cluster", Server.LEADER)
    monkeypatch.setattr(leader_proxy, "find_operation", lambda *_: (row, ""))
    leader, follower = (
        ProxyHarness(FakeLeadership(), FakeLeader()),
        ProxyHarness(_follower_of("a:1"), FakeLeader()),
    )

    async def vanish(request: ApiRequest) -> ApiResponse:
        follower.leadership.set_leader(is_leader=False, leader_address="b:1")
        raise OutcomeUnknown

    follower.leader.managers = {"a:1": vanish, "b:1": partial(serve_forwarded, leader.app)}

    response = await serve_local(follower.app, ApiRequest("GET", "/things", b"", (), b""))

    assert (response.status, leader.leadership.barriers) == (200, 1)
    assert [address for address, _ in follower.leader.requests] == ["a:1", "b:1"]
