"""The end of an HTTP/2 connection that makes calls."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from api.errors import Unavailable
from engine.builder.buildkit.http2.call import Call, Headers
from engine.builder.buildkit.http2.connection import ENDED, Carrier, Link
from engine.builder.buildkit.http2.frames import END_STREAM, PREFACE, Kind, pack
from engine.builder.buildkit.http2.status import error_of

_CANCEL = (8).to_bytes(4, "big")
_STREAM_TIMEOUT_S = 600


class Client(Link):
    """Makes calls while `serve` runs."""

    def __init__(self, carrier: Carrier) -> None:
        super().__init__(carrier, greeting=PREFACE)
        self._next_stream = 1

    @asynccontextmanager
    async def call(self, path: str, metadata: Headers = ()) -> AsyncIterator[Call]:
        """Lend a call that ends with the block; wait while the other end has too many open.

        Errors:  Unavailable after the connection's end, or a GOAWAY.
        """
        await self._wait_for_stream()
        stream, self._next_stream = self._next_stream, self._next_stream + 2
        headers = [
            (":method", "POST"),
            (":scheme", "http"),
            (":path", path),
            (":authority", "localhost"),
            ("te", "trailers"),
            ("content-type", "application/grpc"),
            *metadata,
        ]
        self._write(self._pack_headers(stream, headers))
        call = self._calls[stream] = Call(self, stream, self._call_window, headers)
        try:
            yield call
        finally:
            if self._calls.pop(stream, None) is not None:
                self._write(pack(Kind.RST_STREAM, 0, stream, _CANCEL))
            call.end(Unavailable("the call was cancelled"))
            self._call_ended.notify()

    async def _wait_for_stream(self) -> None:
        try:
            async with asyncio.timeout(_STREAM_TIMEOUT_S):
                while not (self._is_over or self._is_draining):
                    if len(self._calls) < self._max_calls:
                        return
                    await self._call_ended.wait()
        except TimeoutError:
            raise Unavailable(
                f"the client accepts only {self._max_calls} calls at a time"
            ) from None
        raise Unavailable(ENDED)

    def _take_goaway(self, last_stream: int) -> None:
        for stream in [each for each in self._calls if each > last_stream]:
            self._end(stream, Unavailable(ENDED))
        self._call_ended.notify()

    def finish(self, call: Call) -> None:
        """Fulfil `Line.finish`."""
        call.ending = lambda: pack(Kind.DATA, END_STREAM, call.stream)
        self.flush(call)

    def _take_headers(self, stream: int, headers: Headers, *, is_last: bool) -> None:
        if is_last:
            self._end(stream, error_of(dict(headers)))

    def _end_input(self, call: Call) -> None:
        self._end(call.stream, Unavailable("the client ended a call without a status"))
