"""A gRPC client channel that implements the subset of the grpc.aio interface used by Skep.

Unlike in grpcio, a failed call raises the server's SkepError, and a stream starts on first use.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable, Generator
from functools import partial, partialmethod
from typing import Any, Final, Self

from google.protobuf.message import DecodeError

from skep.api.errors import Expired, Internal, SkepError, Unavailable
from skep.transport.call import Call
from skep.transport.connection import Connection, describe_os_error
from skep.transport.core.frames import ErrorCode
from skep.transport.core.http2 import Http2Connection
from skep.transport.core.messages import pack_message
from skep.transport.core.metadata import encode_request_headers, parse_error
from skep.transport.dial import dial
from skep.transport.methods import RpcMethod, find_methods
from skep.transport.tcp_info import SenderInfo, read_sender_info

_CONNECT_TIMEOUT_S: Final = 5.0
_RECONNECT_DELAY_S: Final = 0.2
# The grpcio servers of earlier releases close a connection that pings more than once a second.
_PING_INTERVAL_S: Final = 2.0
_PING_TIMEOUT_S: Final = 2.0


class NotConnected(Unavailable):
    """The server has not processed the call, so it is safe to retry."""

    def __init__(self, address: str, reason: str) -> None:
        super().__init__(f"failed to connect to {address}: {reason}")


class Channel:
    """Connects to host:port lazily on the first call, and reconnects after a disconnect.

    server_name:  the name that the server's certificate must contain, whatever the address.
    """

    def __init__(
        self,
        address: str,
        context: ssl.SSLContext,
        server_name: str,
        ping_interval_s: float = _PING_INTERVAL_S,
    ) -> None:
        self.address = address
        self.server_name = server_name
        self.ping_interval_s = ping_interval_s
        # New calls use the newest connection; older connections drain after a GOAWAY.
        self.connections: list[_ClientConnection] = []
        self._context = context
        self._attempt: asyncio.Task[str | None] | None = None
        self._is_closed = False

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def bind(self, method: RpcMethod) -> Callable[..., ClientCall]:
        """Return a function that calls a method; it takes the arguments of `ClientCall`."""
        return partial(ClientCall, self, method)

    def _bind_generated(
        self,
        has_request_stream: bool,
        has_response_stream: bool,
        path: str,
        request_serializer: Callable[[Any], bytes] = bytes,
        response_deserializer: Callable[[bytes], Any] = bytes,
        **_: object,
    ) -> Callable[..., ClientCall]:
        return self.bind(
            RpcMethod(
                path,
                has_request_stream,
                has_response_stream,
                encode_request=request_serializer,
                decode_response=response_deserializer,
            )
        )

    # The methods that grpcio's generated stubs call.
    unary_unary = partialmethod(_bind_generated, False, False)  # noqa: FBT003
    unary_stream = partialmethod(_bind_generated, False, True)  # noqa: FBT003
    stream_unary = partialmethod(_bind_generated, True, False)  # noqa: FBT003
    stream_stream = partialmethod(_bind_generated, True, True)  # noqa: FBT003

    def get_connection(self) -> _ClientConnection | None:
        """Return the connection for new calls, if there is one."""
        if self.connections:
            http2 = self.connections[-1].http2
            if http2.has_settings and not http2.is_going_away:
                return self.connections[-1]
        return None

    def read_sender_info(self) -> SenderInfo:
        """Return the connection's TCP statistics, or zeros if not connected."""
        if not self.connections:
            return SenderInfo(round_trip_s=0, delivered_bytes=0, has_backlog=False)
        return read_sender_info(self.connections[-1].socket)

    async def connect(self, *, wait_for_ready: bool = False) -> _ClientConnection:
        """Return the connection for new calls; concurrent callers share an attempt to connect.

        wait_for_ready:  retry until cancelled.
        Errors:  NotConnected.
        """
        while (connection := self.get_connection()) is None:
            if self._is_closed:
                raise NotConnected(self.address, "the channel is closed")
            if self._attempt is None or self._attempt.done():
                self._attempt = asyncio.create_task(self._try_to_connect(), name="rpc.connect")
            attempt = self._attempt
            await asyncio.wait([attempt])
            if not attempt.cancelled() and self.get_connection() is None:
                if not wait_for_ready:
                    raise NotConnected(self.address, attempt.result() or "the connection was lost")
                await asyncio.sleep(_RECONNECT_DELAY_S)
        return connection

    async def close(self, grace: None = None) -> None:
        """Close the connection; calls in progress fail with Unavailable."""
        del grace
        self._is_closed = True
        for connection in list(self.connections):
            connection.flush()
            connection.close("the channel was closed")
        if self._attempt is not None and self._attempt.cancel():
            await asyncio.wait([self._attempt])

    async def open_socket(self) -> ssl.SSLSocket:
        """Connect, and perform the TLS handshake. Errors: OSError."""
        return await dial(self.address, self._context, self.server_name)

    async def _try_to_connect(self) -> str | None:
        """Connect and wait for the server's SETTINGS frame. Return the failure reason, or None."""
        try:
            async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                connection = _ClientConnection(await self.open_socket(), self)
                self.connections.append(connection)
                return await connection.wait_accepted()
        except TimeoutError:
            return f"no answer within {_CONNECT_TIMEOUT_S:g} s"
        except OSError as error:
            return describe_os_error(error)
        except UnicodeError:
            return "the host's name is invalid"


class Stub:
    """The methods of a service such as `skep.v1.Raft`, as attributes."""

    def __init__(self, channel: Channel, service: str) -> None:
        self._channel = channel
        self._methods = find_methods(service)

    def __getattr__(self, name: str) -> Callable[..., ClientCall]:
        return self._channel.bind(self._methods[name])


class _ClientConnection(Connection["ClientCall"]):
    __slots__ = ("_channel", "_outcome")

    def __init__(self, tls_socket: ssl.SSLSocket, channel: Channel) -> None:
        self._channel = channel
        super().__init__(tls_socket, Http2Connection())
        self._outcome: asyncio.Future[str | None] = self.loop.create_future()

    async def wait_accepted(self) -> str | None:
        """Wait for the server's SETTINGS frame. If the connection closes first, return why.

        In TLS 1.3, a server checks the client's certificate after the client's handshake is done.
        """
        try:
            return await self._outcome
        except asyncio.CancelledError:
            self.close("the server sent no settings")
            raise

    def get_ping_interval_s(self) -> float:
        return self._channel.ping_interval_s

    def get_ping_timeout_s(self) -> float:
        return _PING_TIMEOUT_S

    def on_received(self) -> None:
        if self.http2.is_going_away and not self.http2.streams:
            self.close("the server stops")
        elif not self._outcome.done() and self.http2.has_settings:
            self._outcome.set_result(None)

    def on_closed(self, reason: str) -> None:
        self._channel.connections.remove(self)
        if not self._outcome.done():
            self._outcome.set_result(reason)


class ClientCall(Call):
    """A client-side call. Await it for a unary response, or iterate over streamed responses.

    Cancelling a task that waits for the call cancels the call.
    Errors:  the server's SkepError; NotConnected; Unavailable if the connection breaks; Expired.
    """

    __slots__ = (
        "_channel",
        "_is_done",
        "_method",
        "_on_done",
        "_request",
        "_timeout_s",
        "_wait_for_ready",
    )

    def __init__(
        self,
        channel: Channel,
        method: RpcMethod,
        request: Any = None,
        *,
        timeout: float | None = None,
        wait_for_ready: bool = False,
    ) -> None:
        super().__init__()
        self._channel = channel
        self._method = method
        self._request = request
        self._timeout_s = timeout
        self._wait_for_ready = wait_for_ready
        self._is_done = False
        self._on_done: Callable[[ClientCall], None] | None = None

    def __await__(self) -> Generator[Any, None, Any]:
        return self._read_unary_response().__await__()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Any:
        try:
            if not self.id:
                await self._start()
            if (message := await self._read_message()) is not None:
                return self._method.decode_response(message)
        except DecodeError as error:
            self.cancel()
            raise Internal(f"a response of {self._method.path} is malformed") from error
        except BaseException:
            self.cancel()
            raise
        raise StopAsyncIteration

    async def write(self, request: Any) -> None:
        """Send a request. If the server has ended the call, raise its error or drop the request."""
        try:
            if not self.id:
                await self._start()
            await self._write_data(pack_message(self._method.encode_request(request)))
        except BaseException:
            self.cancel()  # a part of the message may have been sent
            raise
        self.connection.flush()
        if self._failure is not None:
            raise self._failure

    def try_write(self, request: Any) -> bool:
        """Try to send another request without blocking; return whether it was sent."""
        if self._is_done or not self._try_write(pack_message(self._method.encode_request(request))):
            return False
        self.connection.flush()
        return True

    async def done_writing(self) -> None:
        """End the stream of requests."""
        if not self.id:
            await self._start()
        if not self._is_done and not self.is_local_closed:
            self.connection.http2.send_data(self, b"", is_last=True)
            self.connection.schedule_flush()

    def done(self) -> bool:
        """Return whether the call has ended."""
        return self._is_done

    def add_done_callback(self, callback: Callable[[ClientCall], None]) -> None:
        """Set the callback to run when the call ends, replacing any previous callback."""
        self._on_done = callback

    def cancel(self) -> None:
        """End the call, and cancel its server-side handler. Idempotent."""
        if not self._is_done:
            self._finish(Unavailable("the call was cancelled"))

    def on_change(self) -> None:
        """Wake the reader, or finish the call if the server has ended it."""
        if self.is_remote_closed:
            self._finish(parse_error(self.trailers or self.headers or {}))
        elif self.reset_code == ErrorCode.REFUSED_STREAM:
            self._finish(NotConnected(self._channel.address, "the server takes no more calls"))
        elif self.reset_code is not None:
            self._finish(Unavailable(f"the call was reset with HTTP/2 error {self.reset_code}"))
        else:
            self._wake_reader()

    def on_connection_lost(self, reason: str) -> None:
        """Fail the call."""
        self._finish(Unavailable(f"lost the connection to {self._channel.address}: {reason}"))

    async def _read_unary_response(self) -> Any:
        responses = []
        async for response in self:
            responses.append(response)
            if len(responses) > 1:
                self.cancel()
                break
        if len(responses) != 1:
            raise Internal(f"{self._method.path} did not return exactly one response")
        return responses[0]

    async def _start(self) -> None:
        """Open the call's stream, and send the request unless the method is client-streaming."""
        method, channel, remaining_s = self._method, self._channel, self._timeout_s
        request, self._request = self._request, None
        data = b"" if method.has_request_stream else pack_message(method.encode_request(request))
        connection = channel.get_connection()
        if connection is None and not self._is_done:
            connection, remaining_s = await self._connect()
            if self.id:  # a concurrent reader or writer has already opened the stream
                return
        if connection is not None and not connection.http2.may_open_stream():
            self._finish(NotConnected(channel.address, "too many calls are in progress"))
        if self._failure is not None:
            raise self._failure
        assert connection is not None
        self.connection = connection
        headers = encode_request_headers(channel.server_name, method.path, self._timeout_s)
        connection.http2.open_stream(self, headers)
        connection.schedule_flush()
        if remaining_s is not None:
            self._timer = connection.loop.call_later(remaining_s, self._expire)
        await self._write_data(data, is_last=True)

    async def _connect(self) -> tuple[_ClientConnection | None, float | None]:
        """Return the connection and the seconds until the deadline; fail the call on error."""
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(self._timeout_s) as timeout:
                connection = await self._channel.connect(wait_for_ready=self._wait_for_ready)
        except TimeoutError:
            self._expire()
        except NotConnected as error:
            self._finish(error)
        else:
            deadline_s = timeout.when()
            return connection, None if deadline_s is None else deadline_s - loop.time()
        return None, None

    def _expire(self) -> None:
        self._finish(Expired("Deadline Exceeded"))

    def _finish(self, error: SkepError | None) -> None:
        if self._is_done:
            return
        self._is_done, self._failure = True, error
        if self.id:
            if self.id in self.connection.http2.streams:
                self.connection.http2.reset(self, ErrorCode.CANCEL)
                self.connection.schedule_flush()
            self._end(error)
        if self._on_done is not None:
            self._on_done(self)
