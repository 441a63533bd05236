"""A `DirectRoute` behaves like any other route, or is refused when it is declared."""

from __future__ import annotations

import pytest
from fastapi import APIRouter, Depends, Request
from fastapi.responses import JSONResponse

from manager.routing.dependencies import Query
from manager.routing.direct_route import DirectRoute
from tests.fakes.manager_app import ManagerApp
from tests.fakes.small_cluster import small_cluster


async def divide(dividend: str, query: Query) -> JSONResponse:
    return JSONResponse(int(dividend) / query.integer("by"))


async def test_route_gets_its_arguments_and_the_exception_handlers() -> None:
    router = APIRouter(route_class=DirectRoute)
    router.get("/divide/{dividend}")(divide)
    async with small_cluster() as cluster:
        api = ManagerApp(cluster)
        api.app.include_router(router)

        @api.app.exception_handler(ZeroDivisionError)
        async def explain(request: Request, error: Exception) -> JSONResponse:
            return JSONResponse({"message": "no"}, 409)

        assert await api.request("GET", "/divide/1?by=2") == (200, 0.5)
        assert await api.request("GET", "/divide/1?by=0") == (409, {"message": "no"})


def test_dependency_of_the_router_is_refused() -> None:
    router = APIRouter(route_class=DirectRoute, dependencies=[Depends(lambda: None)])

    with pytest.raises(TypeError, match="must declare its dependencies as parameters"):
        router.get("/divide/{dividend}")(divide)


def test_parameter_that_needs_validation_is_refused() -> None:
    async def count(number: int) -> JSONResponse:
        return JSONResponse(number)

    with pytest.raises(TypeError, match="unsupported parameter: number"):
        APIRouter(route_class=DirectRoute).get("/count/{number}")(count)
