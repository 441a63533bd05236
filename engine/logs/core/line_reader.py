"""Reassemble the log records that conmon writes into lines, for remote log drivers.

conmon splits a line wherever its buffer ends. The parts are joined up to 16 KiB; a longer line
is sent as numbered partial messages, as in Docker. `log_renderer` describes the record format.
"""

from __future__ import annotations

from typing import NamedTuple

from msgspec import Struct

from engine.core.timestamps import parse_timestamp
from skep.api.errors import InvalidArgument

MAX_LINE_BYTES = 16 << 10

# Byte positions in a record: `2024-01-01T00:00:00.000000000+00:00 stdout F text`.
_TIMESTAMP = slice(0, 35)
_STREAM = slice(36, 42)
_KIND = slice(42, 45)
_TEXT_OFFSET = 45
_FULL = b" F "
_KINDS = frozenset({_FULL, b" P "})
_STREAMS = frozenset({b"stdout", b"stderr"})


class LogLine(NamedTuple):
    """A line, or one part of a long line.

    `stream` is b"stdout" or b"stderr". `timestamp` is in RFC 3339 format with nanoseconds; all
    parts share the first part's timestamp. `ordinal` numbers parts from 1; it is 0 if not split.
    """

    stream: bytes
    timestamp: bytes
    text: bytes
    ordinal: int = 0
    is_last: bool = True


class PartialLine(Struct, frozen=True, array_like=True):
    """An unterminated line; `sent` counts the parts that were already sent."""

    timestamp: bytes
    text: bytes
    sent: int = 0


class BufferedOutput(Struct, frozen=True, array_like=True):
    """Output read but not yet sent: an incomplete record, and each stream's partial line."""

    incomplete: bytes = b""
    stdout: PartialLine | None = None
    stderr: PartialLine | None = None


class LineReader:
    """Parses a log into lines, block by block. A new reader can resume from `buffered`."""

    def __init__(self, buffered: BufferedOutput | None = None) -> None:
        buffered = buffered or BufferedOutput()
        self._incomplete = buffered.incomplete
        partial = {b"stdout": buffered.stdout, b"stderr": buffered.stderr}
        self._partial = {stream: line for stream, line in partial.items() if line is not None}

    @property
    def buffered(self) -> BufferedOutput:
        """The state that a new reader needs to resume."""
        return BufferedOutput(
            self._incomplete, self._partial.get(b"stdout"), self._partial.get(b"stderr")
        )

    def has_partial_line(self, stream: bytes) -> bool:
        """Return whether the stream's next record continues a line."""
        return stream in self._partial

    def feed(self, block: bytes) -> list[LogLine]:
        """Return the lines that this block completes. Malformed records are skipped."""
        *records, self._incomplete = (self._incomplete + block).split(b"\n")
        lines: list[LogLine] = []
        for record in records:
            stream, kind = record[_STREAM], record[_KIND]
            if stream not in _STREAMS or kind not in _KINDS:
                continue
            text = record[_TEXT_OFFSET:]
            if kind == _FULL and stream not in self._partial and len(text) <= MAX_LINE_BYTES:
                lines.append(LogLine(stream, record[_TIMESTAMP], text))
            else:
                lines += self._join(stream, record[_TIMESTAMP], text, is_complete=kind == _FULL)
        return lines

    def flush(self) -> list[LogLine]:
        """Return the remaining unterminated lines. Call this at the end of the log."""
        partial_lines, self._partial = self._partial, {}
        return [
            LogLine(stream, line.timestamp, line.text, line.sent and line.sent + 1)
            for stream, line in partial_lines.items()
            if line.text
        ]

    def _join(
        self, stream: bytes, timestamp: bytes, text: bytes, *, is_complete: bool
    ) -> list[LogLine]:
        line = self._partial.pop(stream, None) or PartialLine(timestamp, b"")
        text = line.text + text
        sent_count = line.sent
        lines = []
        while len(text) > MAX_LINE_BYTES:
            sent_count += 1
            part, text = text[:MAX_LINE_BYTES], text[MAX_LINE_BYTES:]
            lines.append(LogLine(stream, line.timestamp, part, sent_count, is_last=False))
        if is_complete:
            lines.append(LogLine(stream, line.timestamp, text, sent_count and sent_count + 1))
        else:
            self._partial[stream] = PartialLine(line.timestamp, text, sent_count)
        return lines


def parse_record_time(timestamp: bytes) -> int:
    """Return a record's time in nanoseconds since the epoch; 0 if the record is damaged."""
    try:
        return parse_timestamp(timestamp.decode(errors="replace"))
    except InvalidArgument:
        return 0
