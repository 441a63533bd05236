"""Sessions of BuildKit's clients: connections over which the daemon asks them for things."""

from __future__ import annotations

import asyncio
from contextlib import AbstractAsyncContextManager, suppress
from typing import TypeVar

import structlog
from google.protobuf.message import DecodeError, Message

from api.errors import NotFound, SkepError, Unavailable, Unsupported
from engine.builder.buildkit.http2.call import Call, Headers
from engine.builder.buildkit.http2.client import Client
from engine.builder.buildkit.http2.link import Carrier
from process.notifier import Notifier
from process.tasks import race
from protos.buildkit.health_pb2 import HealthCheckRequest

log = structlog.get_logger(__name__)

_PREFIX = "x-docker-expose-session-"
_METHOD = f"{_PREFIX}grpc-method"
_HEALTH = "/grpc.health.v1.Health/Check"
_HEALTH_EVERY_S = 5.0
_SILENCE_S = 30.0
_FIND_TIMEOUT_S = 5.0
_ANSWER_TIMEOUT_S = 60.0

Answer = TypeVar("Answer", bound=Message)


class Session:
    """A client's services. `shared_key` names the folder that it builds and its machine."""

    def __init__(self, connection: Client, headers: Headers) -> None:
        """Begin. headers: those with which the client opened the session."""
        told = [(name, value) for name, value in headers if name.startswith(_PREFIX)]
        texts = {name.removeprefix(_PREFIX): value for name, value in told}
        self.id = texts.get("uuid", "")
        self.shared_key = texts.get("sharedkey", "")
        self._methods = frozenset(value for name, value in told if name == _METHOD)
        self._connection = connection

    def offers(self, method: str) -> bool:
        """Tell whether the client serves a method (`/package.Service/Method`).

        A client that lists none, as dockerode does, may serve any; else its call is Unsupported.
        """
        return method in self._methods or not self._methods

    def call(self, method: str, metadata: Headers = ()) -> AbstractAsyncContextManager[Call]:
        """Lend a call that ends with the block. Errors: Unsupported, Unavailable."""
        if not self.offers(method):
            raise Unsupported(f"the client does not serve {method}")
        return self._connection.call(method, metadata)

    async def ask(
        self, method: str, request: Message, answer: type[Answer], metadata: Headers = ()
    ) -> Answer:
        """Return the answer to one request. Errors: the client's status, Unavailable."""
        async with self.call(method, metadata) as call:
            call.post(request.SerializeToString())
            call.finish()
            try:
                async with asyncio.timeout(_ANSWER_TIMEOUT_S):
                    return answer.FromString(await call.receive_one())
            except (TimeoutError, DecodeError) as error:
                raise Unavailable(f"the client gave no good answer to {method}") from error

    async def watch(self) -> None:
        """Return when the client has been silent for long; its host may be gone."""
        heard = -1
        while heard != self._connection.received:
            heard = self._connection.received
            with suppress(TimeoutError, SkepError):  # An error is a sign of life, too.
                async with asyncio.timeout(_SILENCE_S), self._connection.call(_HEALTH) as call:
                    call.post(HealthCheckRequest().SerializeToString())
                    call.finish()
                    await call.receive_one()
            await asyncio.sleep(_HEALTH_EVERY_S)


class Sessions:
    """The sessions that are open."""

    def __init__(self) -> None:
        self._open: dict[str, Session] = {}
        self._changed = Notifier()

    async def serve(self, client: Carrier, headers: Headers) -> None:
        """Keep a client's session open until one side ends it."""
        connection = Client(client)
        session = Session(connection, headers)
        self._open[session.id] = session
        self._changed.notify()
        try:
            async with race(connection.serve(), session.watch()) as (serving, _):
                if not serving.done():
                    log.warning("build.client_silent", session=session.id)
        finally:
            if self._open.get(session.id) is session:
                del self._open[session.id]

    async def find(self, session_id: str) -> Session:
        """Return a session; it may come a moment after the request that names it.

        Errors:  NotFound after 5 seconds.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(_FIND_TIMEOUT_S):
                while session_id not in self._open:
                    await self._changed.wait()
        if session_id not in self._open:
            raise NotFound(f"no active session for {session_id}")
        return self._open[session_id]
