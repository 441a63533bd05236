"""Requests that the routing table serves, their arguments, and the fallback to FastAPI."""

from __future__ import annotations

from typing import Annotated, Any

import pytest
from fastapi import APIRouter, Depends, Query, Request, Response
from starlette.types import Message, Receive, Scope, Send

from skep.api.http.dispatch import Dispatcher

router = APIRouter()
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


@router.get("/typed/{number}")
async def typed(number: int) -> Response:
    """Take a number, which FastAPI must convert."""
    return Response(str(number))


@router.get("/queried")
async def queried(size: Annotated[int, Query()] = 0) -> Response:
    """Take a query argument that FastAPI checks."""
    return Response(str(size))


@router.get("/valued")
async def valued() -> list[str]:
    """Return a value, which FastAPI must encode."""
    return []


@router.get("/threaded")
def threaded() -> Response:
    """Block, so that FastAPI runs it in a thread."""
    return Response()


fallback_paths: list[str] = []


async def _fallback(scope: Scope, receive: Receive, send: Send) -> None:
    fallback_paths.append(scope["path"])


@pytest.fixture
def dispatcher() -> Dispatcher:
    """Return a dispatcher for the routes above."""
    dispatcher = Dispatcher(_fallback)
    for route in router.routes:
        dispatcher.add(route)
    calls.clear()
    fallback_paths.clear()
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
    await _get(dispatcher, "/networks/a/b")

    assert calls == [("network", {"ref": "a"})]
    assert fallback_paths == ["/networks/a/b"]


@pytest.mark.parametrize("path", ["/typed/1", "/queried", "/valued", "/threaded", "/x", "/", ""])
async def test_complex_route_falls_back_to_fastapi(dispatcher: Dispatcher, path: str) -> None:
    """FastAPI handles conversions, encoding, threads and unknown paths."""
    await _get(dispatcher, path)

    assert fallback_paths == [path]


async def test_other_method_falls_back_to_fastapi(dispatcher: Dispatcher) -> None:
    """FastAPI responds with 405."""
    await _get(dispatcher, "/images/json", "POST")

    assert fallback_paths == ["/images/json"]
