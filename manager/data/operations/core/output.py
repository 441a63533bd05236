"""Keep the end of a container's multiplexed log, however long the log and its lines are."""

from __future__ import annotations

from collections import deque
from typing import Final

from skep.api.frames import HEADER
from skep.api.types.data.volume_operations import select_last_lines
from skep.process.stack_traces import SEARCHED_LINES

_MAX_LINE_BYTES: Final = 4096


class OutputTail:
    """The start of each of a log's last lines."""

    def __init__(self) -> None:
        self._header = b""
        self._unread_bytes = 0
        self._line = b""
        self._lines: deque[bytes] = deque(maxlen=SEARCHED_LINES)

    def feed(self, chunk: bytes) -> None:
        """Add the next bytes of the log, which may end anywhere in a frame."""
        data, offset = self._header + chunk, 0
        while len(data) - offset >= (1 if self._unread_bytes else HEADER.size):
            if not self._unread_bytes:
                self._unread_bytes = HEADER.unpack_from(data, offset)[1]
                offset += HEADER.size
            payload = data[offset : offset + self._unread_bytes]
            offset += len(payload)
            self._unread_bytes -= len(payload)
            lines = (self._line + payload).split(b"\n")
            *ended, self._line = (line[:_MAX_LINE_BYTES] for line in lines)
            self._lines.extend(ended)
        self._header = data[offset:]

    def list_lines(self) -> list[str]:
        """Return the lines, as an operation keeps them."""
        text = b"\n".join([*self._lines, self._line]).decode(errors="replace")
        return select_last_lines(text.splitlines())
