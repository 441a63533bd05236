"""A streamed request body, whose rest another process may read from the client's socket."""

from __future__ import annotations

from typing import NamedTuple, Protocol, runtime_checkable

from starlette.requests import Request

from api.http.hijack import get_connection


class DetachedBody(NamedTuple):
    """The rest of a body: `buffered`, and then the bytes on the non-blocking socket `descriptor`.

    `remaining_bytes` is the rest of the body, or of the current chunk and its CRLF if `is_chunked`.
    The descriptor still belongs to the connection, so it is valid only until the next `await`.
    """

    buffered: bytes
    descriptor: int
    is_chunked: bool
    remaining_bytes: int


@runtime_checkable
class _DetachingConnection(Protocol):
    def detach_body(self) -> DetachedBody | None: ...


class RequestBody:
    """An async iterator over a request's body."""

    def __init__(self, request: Request) -> None:
        self._connection = get_connection(request.scope)
        self._chunks = request.stream()
        self._is_detached = False

    def __aiter__(self) -> RequestBody:
        """Return the iterator."""
        return self

    async def __anext__(self) -> bytes:
        """Return the next chunk. Errors: ClientDisconnect."""
        if self._is_detached:
            raise StopAsyncIteration
        return await anext(self._chunks)

    def detach(self) -> DetachedBody | None:
        """End the iteration, and leave the rest of the body to the caller.

        The connection then closes after the response. Returns None, and changes nothing, if the
        body has already arrived, or if it arrives through TLS or a tunnel.
        """
        if not isinstance(self._connection, _DetachingConnection):
            return None
        body = self._connection.detach_body()
        self._is_detached = body is not None
        return body
