"""The end of an HTTP/2 connection that answers calls."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import Callable, Coroutine, Mapping
from functools import partial
from typing import Any
from urllib.parse import quote

import structlog

from api.errors import Internal, SkepError, Unsupported
from engine.builder.buildkit.http2.call import Call, Headers
from engine.builder.buildkit.http2.connection import MAX_CALLS, Carrier, Link
from engine.builder.buildkit.http2.frames import (
    END_STREAM,
    PREFACE,
    BadFrame,
    ErrorCode,
    Kind,
    pack,
)
from process.tasks import cancel

log = structlog.get_logger(__name__)

Handler = Callable[[Call], Coroutine[Any, Any, None]]
"""Reads a call's messages and posts its own; what it raises is how the call ends."""

_ANSWER = [(":status", "200"), ("content-type", "application/grpc")]
_OK = [("grpc-status", "0")]
_PLAIN = "".join(map(chr, range(0x20, 0x7F))).replace("%", "")
_NO_ERROR = bytes(4)
_REFUSED = ErrorCode.REFUSED_STREAM.to_bytes(4, "big")


class Server(Link):
    """Answers calls by their paths (`/package.Service/Method`) while `serve` runs.

    `describe` gives an error's gRPC code, its message, and an encoded google.rpc.Status with more.
    """

    def __init__(
        self,
        carrier: Carrier,
        handlers: Mapping[str, Handler],
        describe: Callable[[SkepError], tuple[int, str, bytes]],
    ) -> None:
        super().__init__(carrier, greeted=PREFACE)
        self._handlers = handlers
        self._describe = describe
        self._answers: dict[int, asyncio.Task[None]] = {}

    async def serve(self) -> None:
        """Answer calls until the other end is gone; then cancel those that are not answered."""
        try:
            await super().serve()
        finally:
            await cancel(*self._answers.values())

    def finish(self, call: Call) -> None:
        """Fulfil `Line.finish`."""
        self._end_call(call, _OK)

    def _take_headers(self, stream: int, headers: Headers, *, is_last: bool) -> None:
        call = self._calls.get(stream)
        if call is None:
            if stream <= self._last_stream:
                return  # The call has ended meanwhile.
            if stream % 2 == 0:
                raise BadFrame(f"a call on stream {stream}, which is even")
            self._last_stream = stream
            if len(self._calls) >= MAX_CALLS:
                self._write(pack(Kind.RST_STREAM, 0, stream, _REFUSED))
                return
            call = self._calls[stream] = Call(self, stream, self._call_window, headers)
            self._write(self._pack_headers(stream, _ANSWER))
            answer = asyncio.create_task(self._answer(call), name=f"grpc:{call.header(':path')}")
            self._answers[stream] = answer
            answer.add_done_callback(lambda _: self._answers.pop(stream))
        if is_last:
            call.end_input()

    def _take_goaway(self, last_stream: int) -> None:
        """Go on with the open calls: a server opens no streams."""

    def _end_input(self, call: Call) -> None:
        call.end_input()

    def _end(self, stream: int, error: SkepError | None) -> None:
        """Cancel the answer to a call that the other end has given up."""
        answer = self._answers.get(stream)
        if answer is not None and stream in self._calls:
            answer.cancel()
        super()._end(stream, error)

    async def _answer(self, call: Call) -> None:
        path = call.header(":path")
        try:
            await self._handlers.get(path, _refuse)(call)
        except SkepError as error:
            self._end_call(call, self._trailers(error))
        except Exception as error:
            log.exception("grpc.failed", method=path)
            text = f"internal error: {type(error).__name__}: {error}"
            self._end_call(call, self._trailers(Internal(text)))
        else:
            self.finish(call)

    def _trailers(self, error: SkepError) -> Headers:
        code, message, details = self._describe(error)
        return [
            ("grpc-status", str(code)),
            ("grpc-message", quote(message, safe=_PLAIN)),
            ("grpc-status-details-bin", base64.b64encode(details).decode().rstrip("=")),
        ]

    def _end_call(self, call: Call, trailers: Headers) -> None:
        """Send trailers behind what the call has still to send."""
        call.ending = partial(self._pack_end, call, trailers)
        self.flush(call)

    def _pack_end(self, call: Call, trailers: Headers) -> bytes:
        self._calls.pop(call.stream, None)
        frames = self._pack_headers(call.stream, trailers, END_STREAM)
        if not call.has_all:
            frames += pack(Kind.RST_STREAM, 0, call.stream, _NO_ERROR)
        call.end(None)
        return frames


async def _refuse(call: Call) -> None:
    raise Unsupported(f"unknown method {call.header(':path')[:200]}")
