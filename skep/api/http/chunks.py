"""Find the end of a chunked body without searching its payload. Source: RFC 9112, section 7.1."""

from __future__ import annotations

import re

_LAST_CHUNK = b"0\r\n\r\n"
_CRLF_BYTES = 2
_SIZE = re.compile(rb"[0-9a-fA-F]+")


class ChunkScanner:
    """Tracks the chunk sizes of one body. It validates nothing: that is the parser's job."""

    def __init__(self) -> None:
        self._payload_bytes = 0  # the rest of the current chunk, with its CRLF
        self._partial_line = b""
        self._is_in_last_chunk = False

    @property
    def remaining_bytes(self) -> int | None:
        """The rest of the current chunk, with its CRLF; None in a size line or the last chunk."""
        return None if self._partial_line or self._is_in_last_chunk else self._payload_bytes

    def find_end(self, data: bytes) -> int:
        """Return the offset in `data` at which the body may end, or else `len(data)`."""
        start = 0 if self._is_in_last_chunk else self._skip_chunks(data)
        end = data.find(_LAST_CHUNK, start)
        return len(data) if end < 0 else end + len(_LAST_CHUNK)

    def _skip_chunks(self, data: bytes) -> int:
        """Return the offset of the last chunk's line, or the length of `data` if it has none."""
        offset = self._payload_bytes
        while offset < len(data):
            line_end = data.find(b"\n", offset) + 1
            if not line_end:
                self._partial_line += data[offset:]
                offset = len(data)
                break
            digits = _SIZE.match(self._partial_line + data[offset:line_end])
            self._partial_line = b""
            if not digits or not (size := int(digits[0], 16)):
                self._is_in_last_chunk = True
                return offset
            offset = line_end + size + _CRLF_BYTES
        self._payload_bytes = offset - len(data)
        return len(data)
