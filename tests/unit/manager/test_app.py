"""The manager's application can be extended as FastAPI's manual describes."""

from __future__ import annotations

from dataclasses import replace

import pytest
from fastapi import HTTPException, Request
from fastapi.middleware.gzip import GZipMiddleware
from fastapi.responses import JSONResponse

from manager.routing.dependencies import get_cluster_env
from tests.api.served import serve
from tests.fakes.manager_app import ManagerApp
from tests.fakes.small_cluster import SmallCluster, small_cluster


async def test_dependency_can_be_overridden() -> None:
    async with small_cluster() as cluster, small_cluster(workers=2) as other:
        api = ManagerApp(cluster, shares_routes=False)
        api.app.dependency_overrides[get_cluster_env] = lambda: replace(
            cluster.env, store=other.store
        )

        assert [node["ID"] for node in await api.get("/v1.47/nodes")] == ["m1", "w1", "w2"]


async def test_dependency_of_a_direct_route_can_be_overridden() -> None:
    async with small_cluster() as cluster, small_cluster() as other:
        api = ManagerApp(cluster, shares_routes=False)
        spec = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "busybox"}}}
        api.app.dependency_overrides[get_cluster_env] = lambda: other.env

        await api.request("POST", "/services/create", spec)

        assert [len(side.store.view().services) for side in (cluster, other)] == [0, 1]


async def test_added_middleware_sees_a_response_on_the_socket(tmp_path) -> None:
    async with small_cluster() as cluster:
        app = ManagerApp(cluster, shares_routes=False).app
        app.add_middleware(GZipMiddleware, minimum_size=1)
        async with serve(app, tmp_path / "api.sock") as client:
            reply = await client.request("GET", "/nodes/m1", headers="Accept-Encoding: gzip\r\n")

    assert (reply.status, reply.headers["content-encoding"]) == (200, "gzip")


async def test_added_exception_handler_renders_its_error() -> None:
    async with small_cluster() as cluster:
        api = ManagerApp(cluster, shares_routes=False)

        @api.app.get("/divide")
        async def divide(by: int) -> float:
            return 1 / by

        @api.app.exception_handler(ZeroDivisionError)
        async def explain(request: Request, error: Exception) -> JSONResponse:
            return JSONResponse({"message": "no"}, 409)

        assert await api.request("GET", "/divide?by=2") == (200, 0.5)
        assert await api.request("GET", "/divide?by=0") == (409, {"message": "no"})


async def test_lifespan_starts_and_ends() -> None:
    """`with TestClient(app)` waits for both replies."""
    events = [{"type": "lifespan.startup"}, {"type": "lifespan.shutdown"}]
    replies = []

    async def receive():
        return events.pop(0)

    async def send(message) -> None:
        replies.append(message["type"])

    await ManagerApp(SmallCluster()).app({"type": "lifespan"}, receive, send)

    assert replies == ["lifespan.startup.complete", "lifespan.shutdown.complete"]


@pytest.mark.parametrize(
    ("method", "target", "status", "message"),
    [
        ("GET", "/nowhere", 404, "page not found"),
        ("GET", "/docs", 404, "page not found"),
        ("PUT", "/services", 404, "page not found"),
        ("GET", "/teapot", 400, "invalid query.cups: Field required"),
        ("GET", "/teapot?cups=1", 418, "short and stout"),
    ],
)
async def test_errors_of_fastapi_have_dockers_form(method, target, status, message) -> None:
    async with small_cluster() as cluster:
        api = ManagerApp(cluster, shares_routes=False)

        @api.app.get("/teapot")
        async def brew(cups: int) -> None:
            raise HTTPException(418, "short and stout")

        assert await api.request(method, target) == (status, {"message": message})
