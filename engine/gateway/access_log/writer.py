"""Append records to the access log, and delete the oldest segments to keep it within its limit."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import msgspec
import structlog

from engine.gateway.access_log.core.records import LogRecord
from engine.gateway.access_log.segments import SERIES, get_segment_path, list_segments

log = structlog.get_logger(__name__)

_MAX_SEGMENT_BYTES: Final = 1 << 20
_MIN_SEGMENTS: Final = 8


class AccessLogWriter:
    """Writes at most `max_bytes` into a directory; with 0, nothing. Its methods block."""

    def __init__(self, directory: Path, max_bytes: int) -> None:
        self.is_enabled = max_bytes > 0
        self._series = [_Series(directory, name, max_bytes // len(SERIES)) for name in SERIES]
        self._unwritten = 0
        self._failure = ""

    def trim(self) -> None:
        """Delete the segments beyond the limit, which may be lower than an earlier daemon's."""
        try:
            for series in self._series:
                series.make_room(0)
        except OSError as error:
            log.warning("gateway.log_not_trimmed", reason=str(error))

    def append(self, records: Sequence[LogRecord]) -> None:
        """Append records. If that fails, the next call that succeeds first notes the loss."""
        errors, requests = self._series
        if self._unwritten and records:
            loss = f"{self._unwritten:,} requests are missing from its log: {self._failure}"
            try:
                errors.append([LogRecord(records[0].time_us, loss=loss)])
            except OSError:
                pass  # the note waits for the next call
            else:
                self._unwritten = 0
        self._append_to(errors, [record for record in records if record.is_notable])
        self._append_to(requests, [record for record in records if not record.is_notable])

    def _append_to(self, series: _Series, records: list[LogRecord]) -> None:
        written = series.record_count
        try:
            series.append(records)
        except OSError as error:
            if not self._unwritten:
                log.warning("gateway.log_not_written", reason=str(error))
            self._failure = f"it could not be written ({error.strerror})"
            unwritten = records[series.record_count - written :]
            self._unwritten += sum(1 + record.omitted for record in unwritten)


class _Series:
    def __init__(self, directory: Path, name: str, max_bytes: int) -> None:
        self._directory = directory
        self._name = name
        self._max_bytes = max_bytes
        self._segment_bytes = min(_MAX_SEGMENT_BYTES, max_bytes // _MIN_SEGMENTS)
        self._starts: list[int] | None = None
        self._end = 0
        # An earlier daemon, or a failed write, may have left half a line in the last segment.
        self._is_open = False
        self.record_count = 0

    def append(self, records: Iterable[LogRecord]) -> None:
        lines: list[bytes] = []
        size = 0
        for line in map(msgspec.json.encode, records):
            if lines and size + len(line) >= self._segment_bytes:
                self._write(lines)
                lines, size = [], 0
            lines.append(line)
            size += len(line) + 1
        if lines:
            self._write(lines)

    def make_room(self, size: int) -> list[int]:
        """Delete segments until `size` more bytes fit, and return the starts of the others."""
        if self._starts is None:
            starts = list_segments(self._directory, self._name)
            if starts:
                self._end = starts[-1] + self._get_path(starts[-1]).stat().st_size
            self._starts = starts
        while self._starts and self._end - self._starts[0] + size > self._max_bytes:
            self._get_path(self._starts[0]).unlink(missing_ok=True)
            del self._starts[0]
        return self._starts

    def _write(self, lines: list[bytes]) -> None:
        data = b"\n".join(lines) + b"\n"
        starts = self.make_room(len(data))
        flags = os.O_WRONLY | os.O_APPEND | os.O_CLOEXEC
        is_open, self._is_open = self._is_open, False
        if is_open and starts and self._end - starts[-1] + len(data) <= self._segment_bytes:
            descriptor = os.open(self._get_path(starts[-1]), flags)
        else:
            self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            descriptor = os.open(self._get_path(self._end), flags | os.O_CREAT, 0o600)
            if self._end not in starts[-1:]:
                starts.append(self._end)
        try:
            while data:
                written = os.write(descriptor, data)
                self._end += written
                self.record_count += data.count(b"\n", 0, written)
                data = data[written:]
        finally:
            os.close(descriptor)
        self._is_open = True

    def _get_path(self, position: int) -> Path:
        return get_segment_path(self._directory, self._name, position)
