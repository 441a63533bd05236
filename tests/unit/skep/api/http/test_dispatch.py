"""The daemon's table of routes: matching, arguments, and unsupported signatures."""

from __future__ import annotations

from typing import Annotated, Any

import pytest
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Message

from skep.api.access.control import PageNotFound
from skep.api.http.dispatch import Dispatcher
from skep.api.http.routing import Depends, Router, RouteSpec

router = Router()
calls: list[tuple[str, dict[str, Any]]] = []


async def _agent(request: Request) -> str:
    return request.headers.get("user-agent", "")


@router.get("/images/json")
async def list_all() -> Response:
    """Take no arguments."""
    calls.append(("list", {}))
    return Response()


@router.get("/images/{name:path}/json")
async def inspect_image(
    name: str, request: Request, agent: Annotated[str, Depends(_agent)]
) -> Response:
    """Take a path parameter, the request and a dependency."""
    parameters = request.path_params
    calls.append(("inspect", {"name": name, "agent": agent, "parameters": parameters}))
    return Response()


@router.get("/networks/{ref}")
async def network(ref: str) -> Response:
    """Take the last segment."""
    calls.append(("network", {"ref": ref}))
    return Response()


@pytest.fixture
def dispatcher() -> Dispatcher:
    """Return a dispatcher for the routes above."""
    dispatcher = Dispatcher()
    for route in router.routes:
        dispatcher.add(route)
    calls.clear()
    return dispatcher


async def _get(dispatcher: Dispatcher, path: str, method: str = "GET") -> None:
    async def receive() -> Message:
        return {"type": "http.request", "body": b"", "more_body": False}

    async def send(message: Message) -> None: ...

    scope = {
        "type": "http",
        "method": method,
        "path": path,
        "headers": [(b"user-agent", b"me")],
        "query_string": b"",
    }
    await dispatcher(scope, receive, send)


async def test_exact_path_wins_over_pattern(dispatcher: Dispatcher) -> None:
    """Otherwise `json` could be taken for an image's name."""
    await _get(dispatcher, "/images/json")

    assert calls == [("list", {})]


async def test_arguments_come_from_path_request_and_dependencies(dispatcher: Dispatcher) -> None:
    """The name may contain slashes."""
    await _get(dispatcher, "/images/host:5000/a/b/json")

    name = "host:5000/a/b"
    assert calls == [("inspect", {"name": name, "agent": "me", "parameters": {"name": name}})]


async def test_open_ended_pattern_takes_one_segment(dispatcher: Dispatcher) -> None:
    """`{ref}` does not match a slash."""
    await _get(dispatcher, "/networks/a")
    with pytest.raises(PageNotFound):
        await _get(dispatcher, "/networks/a/b")

    assert calls == [("network", {"ref": "a"})]


@pytest.mark.parametrize(
    ("method", "path"), [("GET", "/x"), ("GET", "/"), ("GET", ""), ("POST", "/images/json")]
)
async def test_unknown_path_or_method_is_not_found(
    dispatcher: Dispatcher, method: str, path: str
) -> None:
    with pytest.raises(PageNotFound):
        await _get(dispatcher, path, method)


async def _take_number(number: int) -> Response:
    return Response(str(number))


@pytest.mark.parametrize("endpoint", [_take_number, network, list_all])
def test_route_whose_parameters_differ_from_its_path_is_refused(endpoint) -> None:
    with pytest.raises(TypeError, match="the route /items/"):
        Dispatcher().add(RouteSpec("/items/{number}", endpoint, ["GET"]))
