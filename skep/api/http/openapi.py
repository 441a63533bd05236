"""Describe Skep's own routes, and serve the OpenAPI document that `openapi_document.py` builds."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec
from starlette.requests import Request

from skep.api.http.bodies import EncodedJsonResponse

Document = dict[str, Any]

DESCRIPTION_KEY: Final = "x-skep-description"


class RouteDescription(msgspec.Struct, frozen=True):
    """Route metadata that cannot be derived from the route's signature."""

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


async def serve_document(request: Request, build: Callable[[], Document]) -> EncodedJsonResponse:
    """Return the application's document. The first request calls `build`, in a thread."""
    state = request.app.state
    encoded: asyncio.Future[bytes] | None = getattr(state, "openapi_document", None)
    if encoded is None or (encoded.done() and encoded.exception() is not None):
        encoded = state.openapi_document = asyncio.ensure_future(
            asyncio.to_thread(lambda: msgspec.json.encode(build()) + b"\n")
        )
    # Shield the build from cancellation, since other requests may be waiting for it.
    return EncodedJsonResponse(await asyncio.shield(encoded))
