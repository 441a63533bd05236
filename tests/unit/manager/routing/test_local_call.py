"""Forwarded requests are served by the same routes."""

from __future__ import annotations

import pytest
from fastapi import APIRouter, FastAPI, Request

from manager.raft.leadership import ApiRequest
from manager.raft.proposals import NotLeader
from manager.server.app import create_app
from manager.server.leader_proxy import serve_forwarded
from skep.api.access.control import ALLOW_ALL
from skep.api.http.bodies import EmptyResponse, JsonResponse
from tests.fakes.leadership import FakeLeadership
from tests.fakes.manager_app import list_middleware
from tests.fakes.small_cluster import SmallCluster


def _app(leadership: FakeLeadership) -> FastAPI:
    router = APIRouter()

    @router.post("/echo")
    async def echo(request: Request) -> JsonResponse:
        content = (await request.body()).decode()
        return JsonResponse([request.url.query, content, request.headers["x-from"]], status=201)

    @router.post("/nothing")
    async def nothing() -> EmptyResponse:
        return EmptyResponse()

    return create_app([router], ALLOW_ALL, list_middleware(SmallCluster().store, leadership))


def _request(path: str) -> ApiRequest:
    return ApiRequest("POST", path, b"a=1", ((b"x-from", b"b"),), b"text")


async def test_response_is_that_of_the_route() -> None:
    response = await serve_forwarded(_app(FakeLeadership()), _request("/v1.40/echo"))

    assert (response.status, response.body) == (201, b'["a=1","text","b"]\n')
    assert (b"content-type", b"application/json") in response.headers


async def test_empty_response_stays_empty() -> None:
    response = await serve_forwarded(_app(FakeLeadership()), _request("/nothing"))

    assert (response.status, response.body) == (204, b"")


async def test_error_is_returned_in_the_body() -> None:
    response = await serve_forwarded(_app(FakeLeadership()), _request("/unknown"))

    assert (response.status, response.body) == (404, b'{"message":"page not found"}\n')


async def test_follower_raises_not_leader() -> None:
    """The forwarding manager must learn that nothing was done, so that it can retry."""
    app = _app(FakeLeadership(is_leader=False, leader_address="a:1"))

    with pytest.raises(NotLeader):
        await serve_forwarded(app, _request("/nothing"))
