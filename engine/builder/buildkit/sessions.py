"""Client sessions: reverse gRPC connections on which the daemon requests files and secrets."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import TypeVar

import structlog
from google.protobuf.message import DecodeError, Message

from protos.buildkit.health_pb2 import HealthCheckRequest
from skep.api.access.control import CallCheck
from skep.api.errors import NotFound, SkepError, Unavailable, Unsupported
from skep.process.notifier import Notifier
from skep.process.tasks import race
from skep.transport.h2.call import Call, Headers
from skep.transport.h2.client import GrpcClient
from skep.transport.h2.connection import ByteTransport

log = structlog.get_logger(__name__)

_HEADER_PREFIX = "x-docker-expose-session-"
_METHOD_HEADER = f"{_HEADER_PREFIX}grpc-method"
_HEALTH_CHECK_METHOD = "/grpc.health.v1.Health/Check"
_HEALTH_INTERVAL_S = 5.0
_HEALTH_TIMEOUT_S = 30.0
_OPEN_TIMEOUT_S = 5.0
_RESPONSE_TIMEOUT_S = 60.0

ResponseT = TypeVar("ResponseT", bound=Message)


class Session:
    """A client's session. `shared_key` identifies the client's host and context directory."""

    def __init__(self, connection: GrpcClient, headers: Headers, check: CallCheck) -> None:
        """Create a session from the HTTP headers of the request that opened it."""
        session_headers = [
            (name, value) for name, value in headers if name.startswith(_HEADER_PREFIX)
        ]
        values = {name.removeprefix(_HEADER_PREFIX): value for name, value in session_headers}
        self.id = values.get("uuid", "")
        self.shared_key = values.get("sharedkey", "")
        self._methods = frozenset(
            value for name, value in session_headers if name == _METHOD_HEADER
        )
        self._connection = connection
        self._check = check

    def supports(self, method: str) -> bool:
        """Return whether the client serves a method (`/package.Service/Method`).

        Some clients, such as dockerode, advertise no methods. They are assumed to serve every
        method, and calling a method that they lack raises Unsupported.
        """
        return method in self._methods or not self._methods

    @asynccontextmanager
    async def call(self, method: str, metadata: Headers = ()) -> AsyncIterator[Call]:
        """Open a streaming call to the client. Errors: Unsupported, Unavailable, Forbidden."""
        if not self.supports(method):
            raise Unsupported(f"the client does not serve {method}")
        async with self._check(method), self._connection.call(method, metadata) as call:
            yield call

    async def call_unary(
        self, method: str, request: Message, response_type: type[ResponseT], metadata: Headers = ()
    ) -> ResponseT:
        """Make a unary call. Errors: the status that the client returns, Unavailable."""
        async with self.call(method, metadata) as call:
            call.send_nowait(request.SerializeToString())
            call.finish()
            try:
                async with asyncio.timeout(_RESPONSE_TIMEOUT_S):
                    return response_type.FromString(await call.receive_one())
            except (TimeoutError, DecodeError) as error:
                raise Unavailable(f"the client sent no valid response to {method}") from error

    async def monitor_health(self) -> None:
        """Send health checks, and return when the client stops responding."""
        last_received = -1
        while last_received != self._connection.received_bytes:
            await asyncio.sleep(_HEALTH_INTERVAL_S)  # most sessions end before the first check
            last_received = self._connection.received_bytes
            with suppress(TimeoutError, SkepError):  # an error also shows that the client is alive
                async with (
                    asyncio.timeout(_HEALTH_TIMEOUT_S),
                    self._connection.call(_HEALTH_CHECK_METHOD) as call,
                ):
                    call.send_nowait(HealthCheckRequest().SerializeToString())
                    call.finish()
                    await call.receive_one()


class SessionManager:
    """The open sessions, by ID."""

    def __init__(self) -> None:
        self._sessions: dict[str, Session] = {}
        self._changed = Notifier()

    async def serve(self, client: ByteTransport, headers: Headers, check: CallCheck) -> None:
        """Register a client's session, and serve it until either side closes it."""
        connection = GrpcClient(client)
        session = Session(connection, headers, check)
        self._sessions[session.id] = session
        self._changed.notify()
        try:
            async with race(connection.serve(), session.monitor_health()) as (serving, _):
                if not serving.done():
                    log.warning("build.client_silent", session=session.id)
        finally:
            if self._sessions.get(session.id) is session:
                del self._sessions[session.id]

    async def get(self, session_id: str) -> Session:
        """Return a session, waiting briefly in case it opens after the request that refers to it.

        Errors:  NotFound after 5 seconds.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(_OPEN_TIMEOUT_S):
                while session_id not in self._sessions:
                    await self._changed.wait()
        if session_id not in self._sessions:
            raise NotFound(f"no active session for {session_id}")
        return self._sessions[session_id]
