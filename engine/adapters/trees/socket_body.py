"""Read the rest of an HTTP request's body from the client's socket. Source: RFC 9112, section 7.1.

The daemon has read the request's head and the start of its body (`skep/api/http/request_body.py`).
"""

from __future__ import annotations

import os
import select
import time

TYPE_CHECKING = False  # `typing` is slow to import
if TYPE_CHECKING:
    from collections.abc import Iterator

_BUFFER_BYTES = 1 << 20
_MAX_FRAMING_BYTES = 64 << 10  # limits a chunk's size line, and the total size of the trailers
_DRAIN_TIMEOUT_S = 30.0
_CRLF = b"\r\n"
_HEX_DIGITS = b"0123456789abcdefABCDEF"
_DAEMON_SOCKET = 0  # the worker's stdin, which is connected to the daemon


class BodyError(ValueError):
    """The body is malformed or incomplete."""


class BodyDecoder:
    """Strips the HTTP transfer framing from a request body, in place.

    `remaining_bytes` is the number of bytes left in the body. If `is_chunked` is true, it is the
    number left in the current chunk, including the chunk's CRLF.
    """

    def __init__(self, remaining_bytes: int, *, is_chunked: bool) -> None:
        self._is_chunked = is_chunked
        crlf_bytes = min(remaining_bytes, len(_CRLF)) if is_chunked else 0
        self._payload_bytes = remaining_bytes - crlf_bytes
        self._is_after_payload = crlf_bytes > 0
        self._line = b"\r" if crlf_bytes == 1 else b""
        self._trailer_bytes: int | None = None  # None before the last chunk
        self.is_complete = False

    def decode(self, buffer: bytearray, count: int) -> int:
        """Move the payload in the first `count` bytes to the buffer's start; return its size.

        Errors:  BodyError.
        """
        view, position, size = memoryview(buffer), 0, 0
        while position < count and not self.is_complete:
            if self._payload_bytes:
                length = min(self._payload_bytes, count - position)
                if size != position:
                    view[size : size + length] = view[position : position + length]
                size, position = size + length, position + length
                self._payload_bytes -= length
                self.is_complete = not (self._is_chunked or self._payload_bytes)
            else:
                end = buffer.find(b"\n", position, count) + 1 or count
                self._add_to_line(view[position:end])
                position = end
        return size

    def _add_to_line(self, data: memoryview) -> None:
        line = self._line = self._line + data
        if len(line) + (self._trailer_bytes or 0) > _MAX_FRAMING_BYTES:
            raise BodyError("a chunk header or the trailers of the request are too long")
        if not line.endswith(b"\n"):
            return
        self._line = b""
        if self._is_after_payload:
            if line != _CRLF:
                raise BodyError("a chunk of the request is longer than its size")
            self._is_after_payload = False
        elif self._trailer_bytes is not None:
            self._trailer_bytes += len(line)
            self.is_complete = line == _CRLF
        elif size := _parse_chunk_size(line):
            self._payload_bytes, self._is_after_payload = size, True
        else:
            self._trailer_bytes = 0


def _parse_chunk_size(line: bytes) -> int:
    digits = line.removesuffix(_CRLF).partition(b";")[0]
    if not digits or digits.lstrip(_HEX_DIGITS):
        raise BodyError("the request has an invalid chunk size")
    return int(digits, 16)


class SocketBody:
    """Reads the part of a request body that the daemon has not yet read from the socket.

    `description` has the form DESCRIPTOR:FRAMING:REMAINING_BYTES. FRAMING is `chunked`, or `sized`
    for a body with a Content-Length.
    """

    def __init__(self, description: str) -> None:
        descriptor, framing, remaining_bytes = description.split(":")
        self._descriptor = int(descriptor)
        self._decoder = BodyDecoder(int(remaining_bytes), is_chunked=framing == "chunked")
        self._buffer = bytearray(_BUFFER_BYTES)
        self._poll = select.poll()
        self._poll.register(self._descriptor, select.POLLIN)
        self._poll.register(_DAEMON_SOCKET, select.POLLHUP)

    def read_in_place(self) -> Iterator[memoryview]:
        """Yield the payload. Each chunk overwrites the previous one.

        Errors:  BodyError; BrokenPipeError if the daemon has exited.
        """
        while not self._decoder.is_complete:
            if size := self._read(None):
                yield memoryview(self._buffer)[:size]

    def drain(self) -> None:
        """Discard the remaining body, since clients send all of it before reading the response."""
        deadline_s = time.monotonic() + _DRAIN_TIMEOUT_S
        try:
            while not self._decoder.is_complete and (left_s := deadline_s - time.monotonic()) > 0:
                self._read(1000 * left_s)
        except (OSError, BodyError):
            return

    def _read(self, timeout_ms: float | None) -> int:
        ready = dict(self._poll.poll(timeout_ms))
        if _DAEMON_SOCKET in ready:
            raise BrokenPipeError
        try:
            count = os.readv(self._descriptor, [self._buffer])
        except BlockingIOError:
            return 0
        except ConnectionError:
            count = 0
        if not count:
            raise BodyError("the client disconnected during the upload")
        return self._decoder.decode(self._buffer, count)
