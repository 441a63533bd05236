"""A streamed request body. Another process may read its remainder from the client's socket."""

from __future__ import annotations

from starlette.requests import Request

from skep.api.http.hijack import get_connection
from skep.api.http.protocol import DetachedBody, HijackProtocol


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

    async def detach(self) -> DetachedBody | None:
        """End the iteration, and leave the rest of the body to the caller.

        The connection then closes after the response. Returns None, and changes nothing, if the
        body has already arrived, if it is audited, or if it arrives through TLS, a tunnel or the
        API socket of a container.
        """
        if not isinstance(self._connection, HijackProtocol):
            return None
        body = await self._connection.detach_body()
        self._is_detached = body is not None
        return body
