"""One HTTP/2 connection, whichever end of it this is: frames, windows, headers."""

from __future__ import annotations

import asyncio
import re
from abc import ABC, abstractmethod
from contextlib import suppress
from typing import Protocol

import hpack

from api.errors import SkepError, Unavailable
from engine.builder.buildkit.http2.call import WINDOW_BYTES, Call, Headers
from engine.builder.buildkit.http2.frames import (
    ACK,
    END_HEADERS,
    END_STREAM,
    FIRST_FRAME_LIMIT,
    FIRST_WINDOW,
    PADDED,
    WINDOW_LIMIT,
    BadFrame,
    ErrorCode,
    FrameReader,
    Kind,
    Setting,
    check_frame,
    pack,
    pack_goaway,
    pack_settings,
    pack_window_update,
    read_settings,
    unpadded,
)
from process.notifier import Notifier
from process.tasks import cancel

ENDED = "the client has ended the connection"

_READ_BYTES = 256 << 10
_FRAME_LIMIT = 256 << 10
_HEADERS_LIMIT = 64 << 10
_UNSENT_LIMIT = 256 << 10
_UNREAD_LIMIT = 16 << 20
_PENDING_LIMIT = 32 << 20
MAX_CALLS = 1000
_GOAWAY_TIMEOUT_S = 1.0
# Work is measured in bytes of data; a frame, a byte of headers and a visit to a call cost more.
_FRAME_WORK, _HEADER_WORK, _CALL_WORK = 1024, 128, 16
_HEADER_KINDS = frozenset({Kind.HEADERS, Kind.CONTINUATION})
_FOR_ALL_CALLS = frozenset({Kind.SETTINGS, Kind.WINDOW_UPDATE, Kind.GOAWAY})
_WORK_PER_TURN = 128 << 10
# RFC 7541, section 4.2, allows two updates of the table's size in a row.
_THREE_SIZE_UPDATES = re.compile(rb"(?:[\x20-\x3e]|\x3f[\x80-\xff]*[\x00-\x7f]){3}")
_SETTINGS = {
    Setting.ENABLE_PUSH: 0,
    Setting.MAX_CONCURRENT_STREAMS: MAX_CALLS,
    Setting.INITIAL_WINDOW_SIZE: WINDOW_BYTES,
    Setting.MAX_FRAME_SIZE: _FRAME_LIMIT,
}


class Carrier(Protocol):
    """What carries the connection's bytes."""

    async def read(self, limit: int = 65536) -> bytes:
        """Return the next bytes, about `limit` at most; b"" at the end."""

    async def write(self, data: bytes) -> None:
        """Send, waiting while the other end is slow. Errors: ConnectionError when it is gone."""


class Link(ABC):
    """Fulfils `Line`. All calls fail when `serve` ends."""

    def __init__(self, carrier: Carrier, *, greeting: bytes = b"", greeted: bytes = b"") -> None:
        """Begin. greeting: sent before anything else; greeted: what the other end begins with."""
        self._carrier = carrier
        self._frames = FrameReader(_FRAME_LIMIT, greeted)
        self._encoder = hpack.Encoder()
        # Without a dynamic table, any SETTINGS_HEADER_TABLE_SIZE of the other end is met.
        self._encoder.header_table_size = 0
        self._decoder = hpack.Decoder(max_header_list_size=_HEADERS_LIMIT)
        self._calls: dict[int, Call] = {}
        self._is_over = False
        self._last_stream = 0  # the highest that the other end has opened
        self._max_calls = WINDOW_LIMIT  # that the other end accepts at a time
        self._is_draining = False  # the other end has sent GOAWAY
        self._call_ended = Notifier()
        # A block of headers that comes in parts: flags, stream, parts.
        self._begun: tuple[int, int, bytes] | None = None
        self._window = FIRST_WINDOW
        self._call_window = FIRST_WINDOW
        self._frame_limit = FIRST_FRAME_LIMIT
        self._unreturned = 0
        # Each call has its own window; the connection's is so large that none waits for it.
        window = pack_window_update(0, WINDOW_LIMIT - FIRST_WINDOW)
        self._unsent = bytearray(greeting + pack_settings(_SETTINGS) + window)
        self._has_unsent = asyncio.Event()
        self._has_unsent.set()
        self.received = 0

    async def serve(self) -> None:
        """Exchange frames until the other end is gone, or breaks the protocol."""
        writer = asyncio.create_task(self._write_all(), name="http2:write")
        error: SkepError = Unavailable(ENDED)
        try:
            with suppress(ConnectionError):
                await self._read_all()
        except BadFrame as cause:
            error = Unavailable(f"the client breaks the protocol: {cause}")
            self._write(pack_goaway(self._last_stream, cause))
            self._end_all(error)
            await asyncio.wait([writer], timeout=_GOAWAY_TIMEOUT_S)
        finally:
            self._end_all(error)
            await cancel(writer)

    async def _read_all(self) -> None:
        """Act on frames, and let other tasks run in between: a read need not wait."""
        work = 0
        while data := await self._carrier.read(_READ_BYTES):
            self.received += len(data)
            for kind, flags, stream, payload in self._frames.feed(data):
                self._take(kind, flags, stream, payload)
                work += _FRAME_WORK + len(payload) * (_HEADER_WORK if kind in _HEADER_KINDS else 1)
                if kind in _FOR_ALL_CALLS and not stream:
                    work += _CALL_WORK * len(self._calls)
                if work > _WORK_PER_TURN:
                    work = 0
                    self._check_memory()
                    await asyncio.sleep(0)

    def _check_memory(self) -> None:
        """Errors: BadFrame."""
        if len(self._unsent) > _UNREAD_LIMIT:
            raise BadFrame("it does not read what it is sent", ErrorCode.ENHANCE_YOUR_CALM)
        if sum(call.pending_bytes for call in self._calls.values()) > _PENDING_LIMIT:
            raise BadFrame(
                f"more than {_PENDING_LIMIT >> 20} MiB of incomplete messages",
                ErrorCode.ENHANCE_YOUR_CALM,
            )

    def _end_all(self, error: SkepError) -> None:
        self._is_over = True
        for call in self._calls.values():
            call.end(error)
        self._calls.clear()
        self._call_ended.notify()

    @abstractmethod
    def finish(self, call: Call) -> None:
        """Fulfil `Line.finish`."""

    @abstractmethod
    def _take_headers(self, stream: int, headers: Headers, *, is_last: bool) -> None:
        """Act on headers that are whole; with `is_last` nothing follows them."""

    @abstractmethod
    def _end_input(self, call: Call) -> None:
        """Act on the end of a call's data."""

    @abstractmethod
    def _take_goaway(self, last_stream: int) -> None:
        """Act on a GOAWAY: the other end ignores the streams of this end above `last_stream`."""

    def flush(self, call: Call) -> None:
        """Fulfil `Line.flush`."""
        unsent = call.unsent
        while unsent and len(self._unsent) < _UNSENT_LIMIT:
            size = min(len(unsent), call.send_window, self._window, self._frame_limit)
            if size <= 0:
                return
            call.send_window -= size
            self._window -= size
            self._write(pack(Kind.DATA, 0, call.stream, bytes(unsent[:size])))
            del unsent[:size]
        if not unsent and call.ending is not None:
            ending, call.ending = call.ending, None
            self._write(ending())

    def give_back(self, stream: int, size: int) -> None:
        """Fulfil `Line.give_back`."""
        self._write(pack_window_update(stream, size))

    def _pack_headers(self, stream: int, headers: Headers, flags: int = 0) -> bytes:
        """Return frames of headers, which are to be sent before any others that are packed."""
        block = self._encoder.encode(headers, huffman=False)
        kind, frames = Kind.HEADERS, b""
        while len(block) > self._frame_limit:
            frames += pack(kind, flags, stream, block[: self._frame_limit])
            kind, flags, block = Kind.CONTINUATION, 0, block[self._frame_limit :]
        return frames + pack(kind, flags | END_HEADERS, stream, block)

    def _write(self, frames: bytes) -> None:
        """Send soon, together with what else there is."""
        self._unsent += frames
        self._has_unsent.set()

    async def _write_all(self) -> None:
        with suppress(ConnectionError):  # The reader hears of it, too.
            while await self._has_unsent.wait():
                self._has_unsent.clear()
                unsent, self._unsent = bytes(self._unsent), bytearray()
                await self._carrier.write(unsent)
                if self._is_over and not self._unsent:
                    return
                self._flush_all()

    def _flush_all(self) -> None:
        for call in list(self._calls.values()):
            if call.unsent or call.ending is not None:
                self.flush(call)
                call.tell()

    def _take(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        check_frame(kind, stream, payload)
        if self._begun is not None and kind != Kind.CONTINUATION:
            raise BadFrame("headers without an end")
        match kind:
            case Kind.DATA:
                self._take_data(flags, stream, payload)
            case Kind.HEADERS:
                self._take_block(flags, stream, unpadded(flags, payload))
            case Kind.CONTINUATION:
                if self._begun is None or self._begun[1] != stream:
                    raise BadFrame("a continuation of no headers")
                begun = self._begun
                self._take_block(begun[0] | flags, stream, begun[2] + payload)
            case _:
                self._take_control(kind, flags, stream, payload)

    def _take_control(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        match kind:
            case Kind.SETTINGS if not flags & ACK:
                self._take_settings(read_settings(payload))
            case Kind.WINDOW_UPDATE:
                self._take_window(stream, int.from_bytes(payload, "big") & WINDOW_LIMIT)
            case Kind.PING if not flags & ACK:
                self._write(pack(Kind.PING, ACK, 0, payload))
            case Kind.RST_STREAM:
                self._end(stream, Unavailable("the client has ended the call"))
            case Kind.PUSH_PROMISE:
                raise BadFrame("a push that was not agreed on")
            case Kind.GOAWAY:
                self._is_draining = True
                self._take_goaway(int.from_bytes(payload[:4], "big") & WINDOW_LIMIT)

    def _take_data(self, flags: int, stream: int, payload: bytes) -> None:
        self._unreturned += len(payload)
        if self._unreturned > WINDOW_LIMIT // 2:
            self.give_back(0, self._unreturned)
            self._unreturned = 0
        call = self._calls.get(stream)
        if call is None:
            return  # It has ended meanwhile.
        if flags & PADDED:
            whole, payload = len(payload), unpadded(PADDED, payload)
            self.give_back(stream, whole - len(payload))
        if payload:
            call.take(payload)
        if flags & END_STREAM:
            self._end_input(call)

    def _take_block(self, flags: int, stream: int, block: bytes) -> None:
        if len(block) > _HEADERS_LIMIT:
            raise BadFrame(f"headers that are too long: the limit is {_HEADERS_LIMIT >> 10} KiB")
        if not flags & END_HEADERS:
            self._begun = flags, stream, block
            return
        self._begun = None
        if _THREE_SIZE_UPDATES.match(block):
            raise BadFrame("too many updates of the table size", ErrorCode.COMPRESSION_ERROR)
        try:
            decoded = self._decoder.decode(block, raw=True)
        except hpack.HPACKError as error:
            raise BadFrame(str(error), ErrorCode.COMPRESSION_ERROR) from error
        headers = [(_text(name), _text(value)) for name, value in decoded]
        self._take_headers(stream, headers, is_last=bool(flags & END_STREAM))

    def _take_settings(self, settings: dict[int, int]) -> None:
        self._write(pack(Kind.SETTINGS, ACK, 0))
        self._frame_limit = settings.get(Setting.MAX_FRAME_SIZE, self._frame_limit)
        self._max_calls = settings.get(Setting.MAX_CONCURRENT_STREAMS, self._max_calls)
        self._call_ended.notify()
        window = settings.get(Setting.INITIAL_WINDOW_SIZE, self._call_window)
        if window == self._call_window:
            return
        for call in self._calls.values():
            call.send_window += window - self._call_window
        self._call_window = window
        self._flush_all()

    def _take_window(self, stream: int, size: int) -> None:
        if stream == 0:
            was_closed = self._window <= 0
            self._window += size
            if was_closed:
                self._flush_all()
        elif call := self._calls.get(stream):
            call.send_window += size
            self.flush(call)
            call.tell()

    def _end(self, stream: int, error: SkepError | None) -> None:
        if call := self._calls.pop(stream, None):
            call.end(error)
            self._call_ended.notify()


def _text(value: str | bytes) -> str:
    return value if isinstance(value, str) else value.decode(errors="replace")
