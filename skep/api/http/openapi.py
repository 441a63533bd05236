"""Describe Skep's own routes, and serve the OpenAPI document that `openapi_document.py` builds."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from skep.api.http.app import Api
from skep.api.http.bodies import EncodedJsonResponse
from skep.process.lazy_imports import lazy_imports

with lazy_imports():
    from skep.api.http import openapi_document

Document = dict[str, Any]

DESCRIPTION_KEY: Final = "x-skep-description"


class RouteDescription(msgspec.Struct, frozen=True):
    """The facts about a route that its signature does not show."""

    response: Any
    status: int
    media_type: str
    query: Mapping[str, tuple[Any, str]]
    request: Any


def describe(
    response: Any,
    *,
    status: int = 200,
    media_type: str = "application/json",
    query: Mapping[str, tuple[Any, str]] | None = None,
    request: Any = None,
) -> dict[str, Any]:
    """Return the `openapi_extra` of a route.

    response:  the type of the body, or of one line of a stream; `bytes` for raw data; None if there
               is no body.
    query:     the type and the description of each query parameter.
    request:   the type of the request's body, if the route reads it without `body`.
    """
    return {DESCRIPTION_KEY: RouteDescription(response, status, media_type, query or {}, request)}


async def serve_document(
    app: Api, build_base: Callable[[], Document] | None = None
) -> EncodedJsonResponse:
    """Return the application's document. The first request builds it, in a thread.

    build_base: returns the document of another process, to which this one adds its operations.
    """
    await app.load_routes()
    build: asyncio.Future[bytes] | None = getattr(app.state, "openapi_build", None)
    if build is None or (build.done() and build.exception() is not None):
        build = asyncio.ensure_future(asyncio.to_thread(_encode_document, app, build_base))
        app.state.openapi_build = build
    # Other requests may wait for the same build.
    return EncodedJsonResponse(await asyncio.shield(build))


def _encode_document(app: Api, build_base: Callable[[], Document] | None) -> bytes:
    document = openapi_document.build_document(app.routes)
    if build_base is not None:
        base = build_base()
        for path, methods in base["paths"].items():
            document["paths"][path] = methods | document["paths"].get(path, {})
        document["components"]["schemas"] |= base["components"]["schemas"]
    return msgspec.json.encode(document) + b"\n"
