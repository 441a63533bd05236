"""The HTTP interface of the local manager."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from typing import Protocol

from skep.api.errors import Unavailable
from skep.api.http.hijack import Duplex

Header = tuple[bytes, bytes]


class ManagerConnectionLost(Unavailable):
    """The local manager exited before its response was complete; the outcome is unknown."""

    def __init__(self) -> None:
        super().__init__(
            "the local manager exited before it responded: the request may have taken effect, "
            "so check before you repeat it"
        )


@dataclass(frozen=True, slots=True)
class ManagerRequest:
    """An HTTP request to the local manager.

    `target` is the path with API version and query, and `headers` are end-to-end headers. An
    iterator `body` is sent with chunked encoding, unless the headers include its length. With
    `wants_upgrade`, the manager may hijack the connection.
    """

    method: bytes
    target: bytes
    headers: Sequence[Header] = ()
    body: bytes | AsyncIterator[bytes] = b""
    wants_upgrade: bool = False


class ResponseStream(Protocol):
    """A response whose status and headers have been received, and whose body may be pending."""

    @property
    def status(self) -> int:
        """The status code."""
        ...

    @property
    def headers(self) -> Sequence[Header]:
        """The headers, with names in lower case, except hop-by-hop headers."""
        ...

    @property
    def hijacked(self) -> Duplex | None:
        """The raw connection, if the manager has hijacked it."""
        ...

    def buffered_body(self) -> bytes | None:
        """Return the body if it has already been received in full, otherwise None."""
        ...

    def iter_chunks(self) -> AsyncIterator[bytes]:
        """Yield the body as it arrives, with backpressure. Errors: ManagerConnectionLost."""
        ...


class LocalManagerClient(Protocol):
    """Sends requests to the local manager."""

    def send(self, request: ManagerRequest) -> AbstractAsyncContextManager[ResponseStream]:
        """Send a request and return its response; leaving the context early aborts it.

        Errors:  ManagerNotReady if no manager listens, ManagerConnectionLost.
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
    """Send a request, and return its complete response.

    Errors:  the errors of `send`; Unavailable if the body exceeds `limit_bytes`.
    """
    async with manager.send(request) as response:
        body = response.buffered_body()
        if body is None:
            buffer = bytearray()
            async for chunk in response.iter_chunks():
                buffer += chunk
                if len(buffer) > limit_bytes:
                    raise Unavailable(f"the manager's response is larger than {limit_bytes} bytes")
            body = bytes(buffer)
        return ManagerResponse(response.status, body, response.headers)
