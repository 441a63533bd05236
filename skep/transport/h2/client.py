"""The gRPC client, which calls the services of a BuildKit session, and CSI plugins.

In a session the roles are reversed: the peer is the gRPC server, but error messages call it "the
client", because it is the user's Docker client.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

from h2.errors import ErrorCodes
from h2.exceptions import ProtocolError

from skep.api.errors import SkepError, Unavailable
from skep.transport.h2.call import Call, Headers
from skep.transport.h2.connection import (
    CONNECTION_CLOSED,
    ByteTransport,
    Http2Connection,
    PeerClosed,
)
from skep.transport.h2.status import parse_trailers

_STREAM_TIMEOUT_S = 600


class GrpcClient(Http2Connection):
    """A gRPC client connection. Calls can be made while `serve` is running."""

    def __init__(self, transport: ByteTransport) -> None:
        super().__init__(transport, is_client=True)
        self._is_draining = False  # the peer has sent GOAWAY

    @asynccontextmanager
    async def call(self, path: str, metadata: Headers = ()) -> AsyncIterator[Call]:
        """Open a call, and cancel it after the block.

        If the peer's limit on concurrent streams is reached, this waits for a free stream.

        Errors:  Unavailable after a GOAWAY, or once the connection is closed.
        """
        await self._wait_for_stream()
        stream_id = self._h2.get_next_available_stream_id()
        headers = [
            (":method", "POST"),
            (":scheme", "http"),
            (":path", path),
            (":authority", "localhost"),
            ("te", "trailers"),
            ("content-type", "application/grpc"),
            *metadata,
        ]
        try:
            self._h2.send_headers(stream_id, headers)
        except ProtocolError as error:
            raise Unavailable(f"HTTP/2 protocol error: {error}") from error
        self._queue_output()
        call = self._calls[stream_id] = Call(self, stream_id, headers)
        try:
            yield call
        finally:
            self._end_call(stream_id, Unavailable("the call was cancelled"))

    def finish(self, call: Call) -> None:
        """Implement `Http2Connection.finish`."""
        call.end_stream = partial(self._send_end_stream, call)
        self.flush(call)

    def _send_end_stream(self, call: Call) -> None:
        with self._sending():
            self._h2.end_stream(call.stream_id)

    async def _wait_for_stream(self) -> None:
        settings = self._h2.remote_settings
        try:
            async with asyncio.timeout(_STREAM_TIMEOUT_S):
                while not (self._is_closed or self._is_draining):
                    if len(self._calls) < settings.max_concurrent_streams:
                        return
                    await self._capacity_changed.wait()
        except TimeoutError:
            raise Unavailable(
                f"the client accepts only {settings.max_concurrent_streams} concurrent calls"
            ) from None
        raise PeerClosed(CONNECTION_CLOSED)

    def _end_call(self, stream_id: int, error: SkepError | None) -> None:
        """End the call and reset its stream, which would otherwise count as open for the peer."""
        if stream_id in self._calls:
            self._reset(stream_id, ErrorCodes.CANCEL)
        super()._end_call(stream_id, error)

    def _on_headers(self, stream_id: int, headers: Headers, *, is_last: bool) -> None:
        if is_last and (call := self._calls.get(stream_id)):
            call.trailers.update(headers)
            self._end_call(stream_id, parse_trailers(call.trailers))

    def _on_stream_ended(self, call: Call) -> None:
        self._end_call(call.stream_id, Unavailable("the client ended a call without a status"))

    def _on_goaway(self, last_stream_id: int) -> None:
        self._is_draining = True
        for stream_id in list(self._calls):
            if stream_id > last_stream_id:
                self._end_call(stream_id, PeerClosed(CONNECTION_CLOSED))
        self._capacity_changed.notify()
