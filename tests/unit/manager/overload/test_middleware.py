"""The limit of HTTP requests in flight, at a follower and at the leader."""

from __future__ import annotations

import asyncio
from functools import partial
from types import SimpleNamespace

import pytest
from starlette.types import Message, Receive, Scope, Send

from manager.overload.middleware import RequestLimit, RequestPacer
from manager.overload.monitor import LoadMonitor
from manager.raft.leadership import ApiRequest
from manager.routing.local_call import serve_local
from manager.server.leader_proxy import serve_forwarded
from skep.api.http.hijack import CONNECTION_EXTENSION
from skep.process.tasks import cancel
from tests.fakes.clock import FakeClock
from tests.fakes.leadership import FakeLeader, FakeLeadership
from tests.fakes.manager_app import ManagerApp, create_test_app
from tests.fakes.small_cluster import small_cluster
from tests.support.waiting import until

LEADER = "10.0.0.1:2377"


def _create_secret(name: str) -> ApiRequest:
    body = b'{"Name": "%b", "Data": "eA=="}' % name.encode()
    headers = ((b"content-type", b"application/json"),)
    return ApiRequest("POST", "/secrets/create", b"", headers, body)


@pytest.mark.parametrize("is_through_follower", [False, True])
async def test_full_lane_refuses_with_retry_after_and_leaves_other_lanes_open(
    monkeypatch: pytest.MonkeyPatch, is_through_follower: bool
) -> None:
    monkeypatch.setattr("manager.overload.middleware.MAX_REQUESTS", 1)
    async with small_cluster() as cluster:
        leader = ManagerApp(cluster)
        follower = create_test_app(
            cluster.env,
            FakeLeadership(is_leader=False, leader_address=LEADER),
            FakeLeader({LEADER: partial(serve_forwarded, leader.app)}),
        )
        cluster.log.hold()
        first = asyncio.create_task(serve_local(leader.app, _create_secret("first")))
        await until(cluster.log.arrived.is_set)

        app = follower if is_through_follower else leader.app
        refusal = await serve_local(app, _create_secret("second"))

        assert (refusal.status, dict(refusal.headers)[b"retry-after"]) == (503, b"1")
        assert (await leader.get("/nodes/m1"))["ID"] == "m1"
        cluster.log.release()
        assert (await first).status == 201
        assert [secret["Spec"]["Name"] for secret in await leader.get("/secrets")] == ["first"]


async def test_clients_that_stop_reading_do_not_hold_up_other_lists(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("manager.overload.middleware._SLOW_READER_TIMEOUT_S", 0.01)
    blocked: list[Message] = []

    async def route(_scope: Scope, _receive: Receive, send: Send) -> None:
        await send({"type": "http.response.body"})

    async def never_read(message: Message) -> None:
        blocked.append(message)
        await asyncio.Event().wait()

    load = LoadMonitor(FakeClock())
    app = RequestLimit(RequestPacer(route, load), load)
    scope = {"method": "GET", "path": "/tasks", "state": {}}
    lists = [asyncio.create_task(app(scope, None, never_read)) for _ in range(20)]

    await until(lambda: len(blocked) == 20)

    await cancel(*lists)


async def test_list_whose_client_has_left_the_queue_is_not_computed() -> None:
    served: list[Scope] = []

    async def route(scope: Scope, _receive: Receive, _send: Send) -> None:
        served.append(scope)

    load = LoadMonitor(FakeClock())
    app = RequestLimit(RequestPacer(route, load), load)
    connection = SimpleNamespace(disconnected=asyncio.Event())
    connection.disconnected.set()
    scope = {"method": "GET", "path": "/tasks", "state": {}}

    for _ in range(5):  # more than the lane's places
        with pytest.raises(ConnectionResetError):
            await app({**scope, "extensions": {CONNECTION_EXTENSION: connection}}, None, None)
    await app(scope, None, None)

    assert served == [scope]
