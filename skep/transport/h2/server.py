"""The gRPC server, which runs a handler task for each call, and adapters for service methods."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import AsyncGenerator, Callable, Coroutine, Mapping
from contextlib import aclosing
from functools import partial
from typing import Any, TypeVar

import structlog
from google.protobuf.message import DecodeError, Message
from h2.errors import ErrorCodes

from skep.api.errors import Internal, InvalidArgument, SkepError, Unsupported
from skep.process.tasks import cancel
from skep.transport.core.metadata import escape_message
from skep.transport.h2.call import Call, Headers
from skep.transport.h2.connection import MAX_CALLS, ByteTransport, Http2Connection

log = structlog.get_logger(__name__)

Handler = Callable[[Call], Coroutine[Any, Any, None]]
"""Receives a call's requests and sends its responses; an exception becomes the call's status."""

_RESPONSE_HEADERS = [(":status", "200"), ("content-type", "application/grpc")]
_OK_TRAILERS = [("grpc-status", "0")]

Request = TypeVar("Request", bound=Message)


class GrpcServer(Http2Connection):
    """Dispatches calls by path (`/package.Service/Method`) while `serve` runs.

    `to_status` returns an error's gRPC code, its message, and an encoded google.rpc.Status.
    """

    def __init__(
        self,
        transport: ByteTransport,
        handlers: Mapping[str, Handler],
        to_status: Callable[[SkepError], tuple[int, str, bytes]],
    ) -> None:
        super().__init__(transport, is_client=False)
        self._handlers = handlers
        self._to_status = to_status
        self._tasks: dict[int, asyncio.Task[None]] = {}
        self._last_stream_id = 0

    async def serve(self) -> None:
        """Serve calls until the peer disconnects; then cancel the running handlers."""
        try:
            await super().serve()
        finally:
            await cancel(*self._tasks.values())

    def finish(self, call: Call) -> None:
        """Implement `Http2Connection.finish`."""
        self._queue_trailers(call, _OK_TRAILERS)

    def _on_headers(self, stream_id: int, headers: Headers, *, is_last: bool) -> None:
        if stream_id <= self._last_stream_id:
            return  # a request's trailers
        self._last_stream_id = stream_id
        if len(self._calls) >= MAX_CALLS:
            self._reset(stream_id, ErrorCodes.REFUSED_STREAM)
            return
        call = self._calls[stream_id] = Call(self, stream_id, headers)
        with self._sending():
            if stream_id in self._h2.streams:  # otherwise h2 would open a new stream
                self._h2.send_headers(stream_id, _RESPONSE_HEADERS)
        task = asyncio.create_task(self._run_handler(call), name=f"grpc:{call.header(':path')}")
        self._tasks[stream_id] = task
        task.add_done_callback(lambda _: self._tasks.pop(stream_id))

    def _on_stream_ended(self, call: Call) -> None:
        call.end_input()

    def _on_goaway(self, last_stream_id: int) -> None:
        """Ignore the GOAWAY: it affects only streams that this side opened, and there are none."""

    def _end_call(self, stream_id: int, error: SkepError | None) -> None:
        """End the call and cancel its handler, because the peer has reset the stream."""
        task = self._tasks.get(stream_id)
        if task is not None and stream_id in self._calls:
            task.cancel()
        super()._end_call(stream_id, error)

    async def _run_handler(self, call: Call) -> None:
        path = call.header(":path")
        try:
            await self._handlers.get(path, _reject_unknown_method)(call)
        except SkepError as error:
            self._queue_trailers(call, self._to_trailers(error))
        except Exception as error:
            log.exception("grpc.failed", method=path)
            message = f"internal error: {type(error).__name__}: {error}"
            self._queue_trailers(call, self._to_trailers(Internal(message)))
        else:
            self.finish(call)

    def _to_trailers(self, error: SkepError) -> Headers:
        code, message, details = self._to_status(error)
        return [
            ("grpc-status", str(code)),
            ("grpc-message", escape_message(message)),
            ("grpc-status-details-bin", base64.b64encode(details).decode().rstrip("=")),
        ]

    def _queue_trailers(self, call: Call, trailers: Headers) -> None:
        """Send trailers after the call's queued messages."""
        call.end_stream = partial(self._send_trailers, call, trailers)
        self.flush(call)

    def _send_trailers(self, call: Call, trailers: Headers) -> None:
        if self._calls.pop(call.stream_id, None) is not None:
            with self._sending():
                self._h2.send_headers(call.stream_id, trailers, end_stream=True)
            if not call.is_input_ended:
                self._reset(call.stream_id, ErrorCodes.NO_ERROR)
        call.end(None)


async def _reject_unknown_method(call: Call) -> None:
    raise Unsupported(f"unknown method {call.header(':path')[:200]}")


def unary_handler(
    request_type: type[Request], method: Callable[[Request, Call], Coroutine[Any, Any, Message]]
) -> Handler:
    """Return the handler of a unary method."""

    async def handle(call: Call) -> None:
        request = _decode_request(request_type, await call.receive_one())
        call.send_nowait(call.render(await method(request, call)).SerializeToString())

    return handle


def server_streaming_handler(
    request_type: type[Request], method: Callable[[Request, Call], AsyncGenerator[Message, None]]
) -> Handler:
    """Return the handler of a server-streaming method."""

    async def handle(call: Call) -> None:
        request = _decode_request(request_type, await call.receive_one())
        async with aclosing(method(request, call)) as messages:
            async for message in messages:
                await call.send(call.render(message).SerializeToString())

    return handle


def _decode_request(request_type: type[Request], message: bytes) -> Request:
    try:
        return request_type.FromString(message)
    except DecodeError as error:
        raise InvalidArgument(f"the request is not a valid {request_type.__name__}") from error
