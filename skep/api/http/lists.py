"""Pagination parameters and streamed responses for lists that may be very long."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Iterator
from itertools import chain, islice
from typing import Any, Final

import msgspec
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from skep.api.http.bodies import EncodedJsonResponse, StreamResponse
from skep.api.http.held_response import MAX_HELD_BYTES
from skep.api.http.openapi import describe
from skep.api.http.query import Arguments
from skep.api.http.rendering import find_redactor
from skep.api.paging import Page, PageRequest, parse_page_request
from skep.process.time_slice import TimeSlice

CURSOR_HEADER: Final = "Skep-Continue"
_ITEMS_PER_CHUNK: Final = 100
_PARAMETERS: Final = {
    "limit": (int, "The most objects to return. Absent or 0: all."),
    "continue": (str, f"The header {CURSOR_HEADER} of the previous page. The last page has none."),
}


def describe_list(item: Any) -> dict[str, Any]:
    """Return the `openapi_extra` of a Docker list endpoint to which Skep adds pagination."""
    return describe(list[item], query=_PARAMETERS)


def parse_page(query: Arguments, kind: str) -> PageRequest:
    """Return the page that a request asks for. Errors: InvalidArgument."""
    return parse_page_request(kind, query.integer("limit"), query.text("continue"))


class PageResponse(Response):
    """A JSON array. A long array is streamed instead of being fully buffered."""

    def __init__(self, page: Page[Any]) -> None:
        self.status_code, self.background = 200, None
        self._page = page

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send the items, redacted if the user is restricted."""
        items = iter(self._page.items)
        if (redactor := find_redactor(scope)) is not None:
            items = map(redactor.render, items)
        response = await _start_response(items, self._page.cursor)
        await response(scope, receive, send)


async def _start_response(items: Iterator[Any], cursor: str) -> Response:
    headers = {CURSOR_HEADER: cursor} if cursor else {}
    chunks, time_slice = _encode_array(items), TimeSlice()
    start = bytearray()
    for chunk in chunks:
        start += chunk
        if len(start) > MAX_HELD_BYTES:
            return StreamResponse(_stream(chain([bytes(start)], chunks)), headers=headers)
        await time_slice.yield_if_over()
    return EncodedJsonResponse(bytes(start), headers=headers)


def _encode_array(items: Iterator[Any]) -> Iterator[bytes]:
    yield b"["
    separator = b""
    while batch := list(islice(items, _ITEMS_PER_CHUNK)):
        yield separator + msgspec.json.encode(batch)[1:-1]
        separator = b","
    yield b"]\n"


async def _stream(chunks: Iterable[bytes]) -> AsyncIterator[bytes]:
    time_slice = TimeSlice()
    for chunk in chunks:
        yield chunk
        await time_slice.yield_if_over()
