"""Whole lines out of the monitor's records, as log servers get them.

The monitor writes pieces of a line wherever its buffer ended. They are joined up to 16 KiB; a
longer line goes out in numbered pieces, as with Docker.
"""

from __future__ import annotations

from typing import NamedTuple

from msgspec import Struct

MAX_LINE_BYTES = 16 << 10

_STAMP = slice(0, 35)
_STREAM = slice(36, 42)
_KIND = slice(42, 45)
_TEXT_AT = 45
_WHOLE = b" F "
_KINDS = frozenset({_WHOLE, b" P "})
_STREAMS = frozenset({b"stdout", b"stderr"})


class LogLine(NamedTuple):
    """A line, or a piece of a long one.

    `stream` is b"stdout" or b"stderr". `timestamp` is its time with nanoseconds and zone, the first
    piece's for all of them. `ordinal` counts pieces from 1, and is 0 for a whole line.
    """

    stream: bytes
    timestamp: bytes
    text: bytes
    ordinal: int = 0
    is_last: bool = True


class PartialLine(Struct, frozen=True, array_like=True):
    """A line without its end; `sent` counts the pieces that went out already."""

    timestamp: bytes
    text: bytes
    sent: int = 0


class BufferedOutput(Struct, frozen=True, array_like=True):
    """Output that was read and is not sent yet: a cut record, and the open line of each stream."""

    cut: bytes = b""
    stdout: PartialLine | None = None
    stderr: PartialLine | None = None


class LineReader:
    """Turns blocks of a log, cut anywhere, into lines; `buffered` lets another one go on."""

    def __init__(self, buffered: BufferedOutput | None = None) -> None:
        buffered = buffered or BufferedOutput()
        self._cut = buffered.cut
        opened = {b"stdout": buffered.stdout, b"stderr": buffered.stderr}
        self._open = {stream: line for stream, line in opened.items() if line is not None}

    @property
    def buffered(self) -> BufferedOutput:
        """Return what the next reader needs in order to go on."""
        return BufferedOutput(self._cut, self._open.get(b"stdout"), self._open.get(b"stderr"))

    def feed(self, block: bytes) -> list[LogLine]:
        """Return the lines that ended in this block; what is no record is left out."""
        *records, self._cut = (self._cut + block).split(b"\n")
        lines: list[LogLine] = []
        for record in records:
            stream, kind = record[_STREAM], record[_KIND]
            if stream not in _STREAMS or kind not in _KINDS:
                continue
            text = record[_TEXT_AT:]
            if kind == _WHOLE and stream not in self._open and len(text) <= MAX_LINE_BYTES:
                lines.append(LogLine(stream, record[_STAMP], text))
            else:
                lines += self._joined(stream, record[_STAMP], text, ends=kind == _WHOLE)
        return lines

    def flush(self) -> list[LogLine]:
        """Return the lines that were never ended, now that nothing more will come."""
        buffered, self._open = self._open, {}
        return [
            LogLine(stream, line.timestamp, line.text, line.sent and line.sent + 1)
            for stream, line in buffered.items()
            if line.text
        ]

    def _joined(self, stream: bytes, timestamp: bytes, text: bytes, *, ends: bool) -> list[LogLine]:
        line = self._open.pop(stream, None) or PartialLine(timestamp, b"")
        text = line.text + text
        sent = line.sent
        lines = []
        while len(text) > MAX_LINE_BYTES:
            sent += 1
            piece, text = text[:MAX_LINE_BYTES], text[MAX_LINE_BYTES:]
            lines.append(LogLine(stream, line.timestamp, piece, sent, is_last=False))
        if ends:
            lines.append(LogLine(stream, line.timestamp, text, sent and sent + 1))
        else:
            self._open[stream] = PartialLine(line.timestamp, text, sent)
        return lines
