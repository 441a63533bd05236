"""A gRPC server over TLS.

A handler takes the request, or an async iterator of requests, and the `ServerCall`. It returns one
response or a `FeedResponse`, or is an async generator of responses. A SkepError becomes the call's
status. An async handler runs in a task, which ends with the call. A synchronous handler for a unary
request runs inline as soon as the request is read, which is much cheaper.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import aclosing, asynccontextmanager, suppress
from contextvars import Context, copy_context
from dataclasses import dataclass
from inspect import isasyncgenfunction, iscoroutinefunction
from types import AsyncGeneratorType
from typing import Any, Final, Generic, TypeVar

import structlog
from google.protobuf.message import DecodeError

from skep.api.errors import Expired, Internal, InvalidArgument, SkepError, Unavailable, Unsupported
from skep.process.feed import Feed
from skep.process.notifier import Notifier
from skep.process.time_slice import TimeSlice
from skep.transport.call import Call
from skep.transport.connection import Connection
from skep.transport.core.frames import ErrorCode, Http2Error
from skep.transport.core.http2 import Http2Connection
from skep.transport.core.messages import pack_message
from skep.transport.core.metadata import (
    OK_TRAILERS,
    RELAYED_USER_AGENT,
    RESPONSE_HEADERS,
    encode_error_trailers,
    parse_timeout,
)
from skep.transport.listener import TlsListener, bind
from skep.transport.methods import RpcMethod, find_methods

log = structlog.get_logger(__name__)

# The timeout is short: a node wrongly considered dead still has a grace period to reconnect,
# whereas slow detection delays the rescheduling of a dead node's tasks. With many connections the
# interval grows, until the nodes' heartbeats make pings unnecessary.
_PING_INTERVAL_S: Final = 1.0
_PING_TIMEOUT_S: Final = 1.2
_MAX_PINGS_PER_S: Final = 200
_IDLE_PING_INTERVAL_S: Final = 90.0
_CLEANUP_TIMEOUT_S: Final = 2.0

T = TypeVar("T")
Handler = Callable[[Any, "ServerCall"], Any]


class RpcServer:
    """Serves methods to the clients that the TLS context accepts.

    get_context:  returns the TLS configuration for a new connection.
    authorize:    runs in a call's context before the request is read; a SkepError refuses the call.
    on_handshake_wait:  called with the queueing delay of TLS handshakes, in seconds.
    """

    def __init__(
        self,
        get_context: Callable[[], ssl.SSLContext],
        authorize: Callable[[ServerCall], None],
        on_handshake_wait: Callable[[float], None] = lambda _wait_s: None,
    ) -> None:
        self.authorize = authorize
        # By path: the method, its handler, and whether the handler needs a task.
        self.handlers: dict[str, tuple[RpcMethod, Handler, bool]] = {}
        self.connections: dict[ServerConnection, None] = {}  # an ordered set
        self._get_context = get_context
        self._on_handshake_wait = on_handshake_wait
        self._tasks: set[asyncio.Task[None]] = set()
        self._idle = Notifier()

    def add_method(self, method: RpcMethod, handler: Handler, *, is_async: bool = False) -> None:
        """Register a method's handler. Set `is_async` for a wrapper of an async function."""
        is_async = is_async or iscoroutinefunction(handler) or isasyncgenfunction(handler)
        self.handlers[method.path] = (method, handler, is_async or method.has_request_stream)

    def add_service(self, service: str, servicer: object) -> None:
        """Register the servicer's methods as the handlers of a service such as `skep.v1.Raft`."""
        for name, method in find_methods(service).items():
            self.add_method(method, getattr(servicer, name))

    @asynccontextmanager
    async def serve(self, address: str, grace_s: float = 0) -> AsyncIterator[int]:
        """Serve on host:port while the block runs, and yield the port. Errors: OSError.

        grace_s:  how long calls may continue after the block, before they are cancelled.
        """
        sockets = await bind(address)
        listener = TlsListener(
            sockets,
            self._get_context,
            self.accept,
            self.connections.__len__,
            self._on_handshake_wait,
        )
        try:
            yield sockets[0].getsockname()[1]
        finally:
            listener.close()
            await self.stop(grace_s)

    def supervise(self, task: asyncio.Task[None]) -> None:
        """Track a call's task until it is done, so that shutdown can wait for it."""
        self._tasks.add(task)
        task.add_done_callback(self._on_task_done)

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        self._tasks.remove(task)
        if not self._tasks:
            self._idle.notify()

    def accept(self, tls_socket: ssl.SSLSocket) -> None:
        """Serve a connection whose handshake is complete."""
        self.connections[ServerConnection(tls_socket, self)] = None

    async def stop(self, grace_s: float) -> None:
        """Close all connections, once their calls have ended or `grace_s` has passed."""
        try:
            for connection in self.connections:
                connection.http2.go_away()
                connection.schedule_flush()
            await self._wait_idle(grace_s)
        finally:
            for connection in list(self.connections):
                connection.flush()
                connection.close("the server stops")
        await self._wait_idle(_CLEANUP_TIMEOUT_S)

    async def _wait_idle(self, timeout_s: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._idle.wait_for(lambda: not self._tasks)


class ServerConnection(Connection["ServerCall"]):
    """A client's connection. `authorize` may cache the client's identity in `peer`.

    `peer_host` is the client's address, or "" if it is unknown, for example behind a relay.
    """

    __slots__ = ("peer", "peer_host", "server")

    def __init__(self, tls_socket: ssl.SSLSocket, server: RpcServer) -> None:
        self.server = server
        self.peer: Any = None
        self.peer_host = ""
        with suppress(OSError):  # the first read notices a connection that was reset
            self.peer_host = tls_socket.getpeername()[0].removeprefix("::ffff:")
        super().__init__(tls_socket, Http2Connection(self._accept_call))

    def note_user_agent(self, user_agent: str) -> None:
        """Detect a relayed client: the socket's peer is then the relay, which monitors the link."""
        if user_agent.startswith(RELAYED_USER_AGENT):
            self.peer_host = ""
            self.http2.may_peer_stall = True

    def get_ping_interval_s(self) -> float:
        """Return an interval that limits the total ping rate across all connections."""
        return max(_PING_INTERVAL_S, len(self.server.connections) / _MAX_PINGS_PER_S)

    def get_ping_timeout_s(self) -> float:
        """Return how long the server waits for a ping to be acknowledged."""
        return _PING_TIMEOUT_S

    def should_skip_ping(self, silence_s: float) -> bool:
        """Skip most pings on an idle connection, since a follower may hold one for every node."""
        return (
            self.http2.has_settings and not self.http2.streams and silence_s < _IDLE_PING_INTERVAL_S
        )

    def on_received(self) -> None:
        """Do nothing: each call handles its own frames."""

    def on_protocol_error(self, error: Http2Error) -> None:
        """Log the violation, and close the connection."""
        log.warning("rpc.protocol_violated", peer=self.peer_host, reason=str(error))
        super().on_protocol_error(error)

    def on_closed(self, reason: str) -> None:
        """Remove the connection from the server."""
        log.debug("rpc.connection_closed", peer=self.peer_host, reason=reason)
        self.server.connections.pop(self, None)

    def _accept_call(self) -> ServerCall:
        return ServerCall(self)


@dataclass(frozen=True, slots=True)
class FeedResponse(Generic[T]):
    """A handler result that keeps the call open and streams a feed's values as messages."""

    feed: Feed[T]
    encode: Callable[[T], Iterable[Any]]


class ServerCall(Call):
    """A server-side call, which is also an async iterator over its requests.

    An asyncio task exists only while an async handler is running or there is output to send.
    """

    __slots__ = ("_has_sent_headers", "_is_started", "_method", "_source", "_task")

    connection: ServerConnection
    _method: RpcMethod

    def __init__(self, connection: ServerConnection) -> None:
        super().__init__()
        self.connection = connection
        self._task: asyncio.Task[None] | None = None
        self._source: FeedResponse[Any] | None = None  # the feed being streamed, if any
        self._has_sent_headers = self._is_started = False

    @property
    def path(self) -> str:
        """The full name of the method, such as `/skep.v1.Raft/Step`."""
        return self.headers.get(":path", "") if self.headers else ""

    def __aiter__(self) -> ServerCall:
        return self

    async def __anext__(self) -> Any:
        if (message := await self._read_message()) is None:
            raise StopAsyncIteration
        return self._method.decode_request(message)

    def on_change(self) -> None:
        """Start the handler, wake it, or cancel it if the stream was reset."""
        if self.reset_code is not None:
            self._cancel()
        elif self._is_started:
            self._wake_reader()
        else:
            try:
                copy_context().run(self._start)
            except Exception as error:
                self._fail(error)

    def on_connection_lost(self, reason: str) -> None:
        """Cancel the handler."""
        del reason
        self._cancel()

    def _start(self) -> None:
        """Run the handler, unless its unary request has not arrived yet."""
        server = self.connection.server
        if self.id == 1 and self.headers:
            self.connection.note_user_agent(self.headers.get("user-agent", ""))
        if (entry := server.handlers.get(self.path)) is None:
            raise Unsupported(f"the manager has no method {self.path[:100]!r}")
        self._method, handler, needs_task = entry
        # Authorize again if the request arrives late: the client controls the delay, and may have
        # lost its permissions meanwhile.
        server.authorize(self)
        timeout = self.headers and self.headers.get("grpc-timeout")
        timeout_s = parse_timeout(timeout) if timeout else None
        if (request := self._take_request()) is not None:
            self._is_started = True
            if needs_task:
                self._start_task(self._run_handler, handler, request)
            else:
                self._respond(handler(request, self))
        if timeout_s is not None and self._timer is None and self._failure is None:
            self._timer = self.connection.loop.call_later(timeout_s, self._expire)

    def _take_request(self) -> Any:
        """Return the request or request iterator, or None if the request has not fully arrived."""
        if self._method.has_request_stream:
            return self
        if (message := self._take_message()) is not None:
            return self._method.decode_request(message)
        if not self.is_remote_closed:
            return None
        if self.received:
            raise Internal("the stream ended within a message")
        raise InvalidArgument(f"the call of {self.path} has no request")

    def _respond(self, result: Any) -> None:
        """Send a synchronous handler's result, starting a task only if the write would block."""
        if isinstance(result, FeedResponse):
            self._attach_feed(result)
            self._on_feed_woken()
            return
        data = self._pack(result)
        if self._try_write(data):
            self._finish(None)
        else:
            self._start_task(self._write_data, data)

    async def _run_handler(self, handler: Handler, request: Any) -> None:
        result = handler(request, self)
        if isinstance(result, AsyncGeneratorType):
            async with aclosing(result):
                async for response in result:
                    await self._write_data(self._pack(response))
                    del response  # the stream may now be idle for days
        elif isinstance(result := await result, FeedResponse):
            self._attach_feed(result)
            await self._send_feed(result)
        else:
            await self._write_data(self._pack(result))

    def _attach_feed(self, source: FeedResponse[Any]) -> None:
        self._source = source
        source.feed.on_wake = self._on_feed_woken

    def _on_feed_woken(self) -> None:
        if self._task is None:
            # The task must not inherit the context variables of the code that woke the feed.
            Context().run(self._start_task, self._send_feed, self._source)

    async def _send_feed(self, source: FeedResponse[Any]) -> None:
        time_slice = TimeSlice()
        for value in source.feed.read():
            for response in source.encode(value):
                await self._write_data(self._pack(response))
                await time_slice.yield_if_over()

    def _start_task(self, work: Callable[..., Awaitable[None]], *arguments: Any) -> None:
        self._task = self.connection.loop.create_task(self._run(work, arguments), name="rpc")
        self.connection.server.supervise(self._task)

    async def _run(self, work: Callable[..., Awaitable[None]], arguments: tuple[Any, ...]) -> None:
        """Run `work`, and then finish the call unless it is streaming a feed."""
        try:
            await work(*arguments)
        except asyncio.CancelledError:
            self._finish(Unavailable("the manager cancelled the call; try again"))
            raise
        except Exception as error:
            self._fail(error)
        else:
            if self._source is None:
                self._finish(None)
        finally:
            self._task = None

    def _pack(self, response: Any) -> bytes:
        """Encode a response, and send the response headers if they have not been sent yet."""
        data = pack_message(self._method.encode_response(response))
        if self._failure is not None:
            raise self._failure
        if not self._has_sent_headers:
            self._has_sent_headers = True
            self.connection.http2.send_headers(self, RESPONSE_HEADERS)
        return data

    def _fail(self, error: Exception) -> None:
        if isinstance(error, SkepError):
            # A stored error and its traceback form a cycle, which would leak the connection.
            self._finish(error.with_traceback(None))
        elif isinstance(error, DecodeError):
            self._finish(InvalidArgument(f"a request of {self.path} is malformed"))
        else:
            log.error("rpc.failed", method=self.path, exc_info=error)
            self._finish(Internal(f"{self.path} failed; see the manager's log"))

    def _finish(self, error: SkepError | None) -> None:
        """Send the status, unless the call has ended."""
        http2 = self.connection.http2
        if self.id in http2.streams:
            block = OK_TRAILERS if error is None else encode_error_trailers(error)
            block = block if self._has_sent_headers else RESPONSE_HEADERS + block
            http2.send_headers(self, block, is_last=True)
            http2.reset(self, ErrorCode.NO_ERROR)  # stops a client that is still sending
            self.connection.schedule_flush()
            self._end(asyncio.CancelledError())

    def _expire(self) -> None:
        self._finish(Expired("Deadline Exceeded"))
        self._cancel()

    def _cancel(self) -> None:
        task, self._task = self._task, None
        if task is not None:
            task.cancel()
        self._end(asyncio.CancelledError())

    def _end(self, failure: BaseException | None) -> None:
        super()._end(failure)
        source, self._source = self._source, None
        if source is not None:
            source.feed.on_wake = None
            source.feed.release()
