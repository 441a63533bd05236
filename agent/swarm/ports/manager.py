"""Interfaces to the local manager: its process and its HTTP API."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from msgspec import Struct

from skep.api.errors import SkepError, Unavailable

if TYPE_CHECKING:  # Starlette would delay the start of the manager
    from skep.api.http.hijack import Duplex

Header = tuple[bytes, bytes]


@dataclass(frozen=True, slots=True, kw_only=True)
class ManagerArguments:
    """The arguments with which a manager is started.

    `init` is the JSON input that creates a new cluster, and `join` lists managers of a cluster to
    join. A manager that is already a member resumes from `state_dir`; with `force_new_cluster`, it
    resumes as the only manager.
    """

    state_dir: Path
    listen: str
    advertise: str
    init: bytes = b""
    join: tuple[str, ...] = ()
    force_new_cluster: bool = False


class ManagerReady(Struct, frozen=True):
    """The status line that a manager writes once its socket accepts requests."""

    node_id: str
    locked: bool


class ManagerFailed(SkepError):
    """The manager exited before it was ready; the message comes from the manager."""

    def __init__(self, message: str, http: int = 500, *, is_damaged: bool = False) -> None:
        super().__init__(message)
        self.is_damaged = is_damaged
        self.http = http  # type: ignore[misc] # the manager reports the status per instance


class ManagerExit(Struct, frozen=True):
    """A manager's exit code, negative for a signal, and its last error message, if any."""

    code: int
    reason: str = ""
    is_damaged: bool = False


class ManagerProcess(Protocol):
    """A started manager."""

    async def wait_ready(self) -> ManagerReady:
        """Wait until the manager accepts requests. Errors: ManagerFailed if it exits first."""
        ...

    def follow_auto_unlock(self) -> AsyncIterator[str]:
        """Yield the error of each failed auto-unlock, and "" once the manager is unlocked.

        Yields nothing if automatic unlocking is off, and ends if the manager exits.
        """
        ...

    async def wait_exit(self) -> ManagerExit:
        """Wait until the manager exits, and return its status."""
        ...

    async def stop(self) -> None:
        """Terminate the manager, kill it after a grace period, and wait until it exits."""
        ...


class ManagerLauncher(Protocol):
    """Starts manager processes, which all listen on the same socket path."""

    async def launch(self, arguments: ManagerArguments) -> ManagerProcess:
        """Start a manager. Errors: ManagerFailed if the process cannot be created."""
        ...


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
