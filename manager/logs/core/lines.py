"""Split a task's rendered log into lines, and read their timestamps.

Nodes send frames (`api.frames`), or raw text for a task with a TTY. Each line starts with a
timestamp; continuations of a partial line have no timestamp.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from skep.api.frames import HEADER, Stream, pack_frame
from skep.process.times import from_api_time

TIMESTAMP: Final = re.compile(rb"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z ")
TIMESTAMP_BYTES: Final = 31
"""The length of a timestamp, with the space after it."""
WARNING_PREFIX: Final = b"Warning: "
"""Starts a frame of the system stream that is no error."""

_FRAME_START: Final = re.compile(rb"[\x01-\x03]\0\0\0")
# TTY output may lack a final newline, so another task's line can start in the middle of a line.
_NEXT_LINE: Final = re.compile(
    rb"(?s)(?:[\x01\x02]\0\0\0.{4})?%bcom\.docker\.swarm\.|\x03\0\0\0.{4}(?:Error |%b)"
    % (TIMESTAMP.pattern, WARNING_PREFIX)
)
_RAW_LINE: Final = re.compile(rb"[^\n]*\n|[^\n]+")


class LineSplitter:
    """Splits the chunks of one task's log, and optionally strips the timestamps."""

    def __init__(self, *, keeps_timestamps: bool) -> None:
        self._keeps_timestamps = keeps_timestamps
        self._unfinished_streams: set[int | None] = set()
        self._timestamp = b""
        self._time_ns = 0

    def split(self, chunk: bytes) -> list[tuple[int, bytes]]:
        """Group consecutive lines by timestamp; return (time, data) pairs.

        Times never decrease, so a task's lines keep their order if its node's clock is set back.
        """
        runs: list[tuple[int, list[bytes]]] = []
        for stream, payload in _iter_payloads(chunk):
            text = payload
            if stream not in self._unfinished_streams and self._read_timestamp(payload):
                text = payload if self._keeps_timestamps else payload[TIMESTAMP_BYTES:]
            if payload.endswith(b"\n"):
                self._unfinished_streams.discard(stream)
            else:
                self._unfinished_streams.add(stream)
            if not runs or runs[-1][0] != self._time_ns:
                runs.append((self._time_ns, []))
            runs[-1][1].append(text if stream is None else pack_frame(stream, text))
        return [(time_ns, b"".join(parts)) for time_ns, parts in runs]

    def _read_timestamp(self, line: bytes) -> bool:
        """Update the current time from a line's timestamp; return False if it has none."""
        if self._timestamp and line.startswith(self._timestamp):
            return True
        if (match := TIMESTAMP.match(line)) is None:
            return False
        self._timestamp = match[0]
        self._time_ns = max(self._time_ns, from_api_time(match[0][:-1].decode()))
        return True


def _iter_payloads(chunk: bytes) -> Iterator[tuple[int | None, bytes]]:
    """Yield the stream and payload of each frame, or None and each line of raw text."""
    offset = 0
    while offset + HEADER.size <= len(chunk) and _FRAME_START.match(chunk, offset):
        stream, size = HEADER.unpack_from(chunk, offset)
        start = offset + HEADER.size
        if start + size > len(chunk):
            break
        offset = start + size
        yield stream, chunk[start:offset]
    for line in _RAW_LINE.findall(chunk, offset):
        yield None, line


class MergedLogParser:
    """Splits a merged log that mixes frames and raw text. Lines must have `details` prefixes."""

    def __init__(self) -> None:
        self._remainder = b""

    def feed(self, chunk: bytes) -> list[tuple[int, bytes]]:
        """Return the stream and text of each line, or part of a line, that the chunk completes."""
        data, offset = self._remainder + chunk, 0
        lines: list[tuple[int, bytes]] = []
        while offset < len(data):
            if _FRAME_START.match(data, offset):
                start = offset + HEADER.size
                if start > len(data):
                    break
                stream, size = HEADER.unpack_from(data, offset)
                end = start + size
                if end > len(data):
                    break
            else:
                stream, start = Stream.STDOUT, offset
                end = data.find(b"\n", offset) + 1 or len(data)
                if next_line := _NEXT_LINE.search(data, offset + 1, end):
                    end = next_line.start()
            lines.append((stream, data[start:end]))
            offset = end
        self._remainder = data[offset:]
        return lines
