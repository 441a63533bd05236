"""The HTTP interface of the local manager."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from typing import Protocol

from api.errors import Unavailable

Header = tuple[bytes, bytes]


class ManagerGone(Unavailable):
    """The local manager exited before its response was complete; the outcome is unknown."""

    def __init__(self) -> None:
        super().__init__(
            "the local manager exited before it responded: the request may have taken effect, "
            "so check before you repeat it"
        )


@dataclass(frozen=True, slots=True)
class ManagerRequest:
    """A request: target with version and query, as in the request line; end-to-end headers.

    `body` is complete, or an iterator of chunks, sent chunked unless the length is known.
    """

    method: bytes
    target: bytes
    headers: Sequence[Header] = ()
    body: bytes | AsyncIterator[bytes] = b""


class ResponseStream(Protocol):
    """A response whose head has arrived."""

    @property
    def status(self) -> int:
        """The status code."""
        ...

    @property
    def headers(self) -> Sequence[Header]:
        """The headers, with names in lower case, except hop-by-hop headers."""
        ...

    def buffered_body(self) -> bytes | None:
        """Return the body if all of it arrived with the head."""
        ...

    def iter_chunks(self) -> AsyncIterator[bytes]:
        """Yield the body as it arrives, with backpressure. Errors: ManagerGone."""
        ...


class LocalManagerClient(Protocol):
    """Sends requests to the local manager."""

    def send(self, request: ManagerRequest) -> AbstractAsyncContextManager[ResponseStream]:
        """Send a request and return its response; leaving the context early aborts it.

        Errors:  ManagerNotReady if no manager listens, ManagerGone.
        """
        ...


@dataclass(frozen=True, slots=True)
class ManagerResponse:
    """A response with its complete body."""

    status: int
    body: bytes
    headers: Sequence[Header] = field(default=())


async def fetch(
    manager: LocalManagerClient, request: ManagerRequest, limit_bytes: int = 64 << 20
) -> ManagerResponse:
    """Return the complete response to a request. Errors: as `send`; Unavailable above the limit."""
    async with manager.send(request) as response:
        body = response.buffered_body()
        if body is None:
            buffer = bytearray()
            async for chunk in response.iter_chunks():
                buffer += chunk
                if len(buffer) > limit_bytes:
                    raise Unavailable(f"the manager's answer is larger than {limit_bytes} bytes")
            body = bytes(buffer)
        return ManagerResponse(response.status, body, response.headers)
