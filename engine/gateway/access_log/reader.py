"""Read the access log in pages, each of which takes a bounded time. All functions block.

The reader shares nothing with the writer but the files, so it also works while no gateway runs.
"""

from __future__ import annotations

import heapq
import os
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice, pairwise
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from engine.gateway.access_log.core.filters import is_match
from engine.gateway.access_log.core.records import LogRecord, build_entry
from engine.gateway.access_log.segments import SERIES, get_segment_path, list_segments
from skep.api.gateway_logs import GatewayLogFilter, PageRequest
from skep.api.types.monitoring.traffic import GatewayLogEntry, GatewayLogPage
from skep.process.times import SECOND_NS

_MAX_SCANNED_RECORDS: Final = 20_000
_MAX_RECORD_BYTES: Final = 16 << 10
_DECODER: Final = msgspec.json.Decoder(LogRecord)


class _Item(NamedTuple):
    record: LogRecord
    series: int
    start: int
    end: int


def read_page(directory: Path, request: PageRequest, wanted: GatewayLogFilter) -> GatewayLogPage:
    """Return the first matching entries of a range, or its last ones, and the rest of the range."""
    series = [_Series(directory, index) for index in range(len(SERIES))]
    heads = [one.head for one in series]
    ends = list(map(min, request.end or heads, heads))
    # A position beyond the head is from a log that has since been deleted.
    starts = [
        start if start <= one.head else 0
        for start, one in zip(request.start or [one.oldest for one in series], series, strict=True)
    ]
    has_gap = any(start < one.oldest for start, one in zip(starts, series, strict=True))
    starts = [min(max(starts[one.index], one.oldest), ends[one.index]) for one in series]
    items = heapq.merge(
        *(
            one.iter_items(starts[one.index], ends[one.index], wanted.since_ns, request.is_reversed)
            for one in series
        ),
        key=lambda item: item.record.time_us,
        reverse=request.is_reversed,
    )
    entries: list[GatewayLogEntry] = []
    for item in islice(items, _MAX_SCANNED_RECORDS):
        if len(entries) == request.limit:
            break
        if request.is_reversed:
            ends[item.series] = item.start
        else:
            starts[item.series] = item.end
        if is_match(item.record, wanted):
            entries.append(build_entry(item.record))
    else:
        if next(items, None) is None:
            starts = ends
    return GatewayLogPage(
        Entries=entries,
        Start=starts,
        End=ends,
        Head=heads,
        HasGap=has_gap,
        IsDiskFull=_is_disk_full(directory),
    )


def _is_disk_full(directory: Path) -> bool:
    with suppress(OSError):
        usage = os.statvfs(directory if directory.exists() else directory.parent)
        return usage.f_blocks > 0 and usage.f_bavail == 0
    return False


class _Series:
    """The segments of one series. `head` is the end of its last complete line."""

    def __init__(self, directory: Path, index: int) -> None:
        self.index = index
        self._directory = directory
        self._starts = list_segments(directory, SERIES[index])
        self.oldest = self._starts[0] if self._starts else 0
        self.head = self._starts[-1] if self._starts else 0
        with suppress(FileNotFoundError), self._get_path(self.head).open("rb") as file:
            offset = file.seek(max(file.seek(0, os.SEEK_END) - _MAX_RECORD_BYTES, 0))
            self.head += offset + file.read().rfind(b"\n") + 1

    def iter_items(self, start: int, end: int, since_ns: int, is_reversed: bool) -> Iterator[_Item]:
        """Yield the records between two positions. A damaged line is skipped."""
        segments = list(pairwise([*self._starts, self.head]))
        for first, last in reversed(segments) if is_reversed else segments:
            low, high = max(first, start), min(last, end)
            data = self._read(first, low, high, since_ns) if low < high else b""
            lines = data.split(b"\n")[:-1]
            position = low + data.rfind(b"\n") + 1 if is_reversed else low
            for line in reversed(lines) if is_reversed else lines:
                line_start = position - len(line) - 1 if is_reversed else position
                line_end = line_start + len(line) + 1
                position = line_start if is_reversed else line_end
                try:
                    record = _DECODER.decode(line)
                except (msgspec.MsgspecError, UnicodeError):
                    continue
                yield _Item(record, self.index, line_start, line_end)

    def _read(self, segment: int, low: int, high: int, since_ns: int) -> bytes:
        with suppress(FileNotFoundError), self._get_path(segment).open("rb") as file:
            if os.fstat(file.fileno()).st_mtime_ns + SECOND_NS >= since_ns:
                return os.pread(file.fileno(), high - low, low - segment)
        return b""

    def _get_path(self, position: int) -> Path:
        return get_segment_path(self._directory, SERIES[self.index], position)
