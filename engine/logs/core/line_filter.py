"""Select the lines of a log by text and time, and find the last N of the selected lines.

The text is no pattern, so a search takes linear time. `log_renderer` describes the record format.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

from msgspec.structs import replace

from engine.core.timestamps import format_utc
from engine.logs.core.line_reader import parse_record_time
from engine.logs.core.log_renderer import PREFIX_BYTES, LogQuery, LogRenderer, record_timestamp
from engine.logs.core.partial_lines import PartialLineJoiner
from skep.api.types.monitoring.logs import LogOptions, LogPosition

_KIND = slice(36, PREFIX_BYTES)
_FULL_KINDS = (b"stdout F ", b"stderr F ")


class LineFilter:
    """Joins partial lines, and applies `search`, `since_ns`, `until_ns` and `skip`.

    Here, `skip` counts the lines that pass the other filters, whatever their timestamps.
    `is_finished` is set once a line later than `until_ns` is found.
    """

    def __init__(self, options: LogOptions) -> None:
        self.is_finished = False
        self._text = options.search.casefold().encode()
        self._since = format_utc(options.since_ns).encode() if options.since_ns else b""
        self._until = format_utc(options.until_ns).encode() if options.until_ns else b""
        self._skip = options.skip
        self._joiner = PartialLineJoiner()

    def feed(self, block: bytes) -> list[bytes]:
        """Return the selected records that a block completes, without their newlines."""
        return [] if self.is_finished else self._select(self._joiner.feed(block))

    def flush(self) -> list[bytes]:
        """Return the selected unterminated lines. Call this at the end of the log."""
        return self._select(self._joiner.flush())

    def _select(self, data: bytes) -> list[bytes]:
        if not data:
            return []
        if self._since or self._until:
            last = record_timestamp(data[data.rfind(b"\n", 0, -1) + 1 :])
            if last < self._since:
                return []
            self.is_finished |= bool(self._until) and last[:1].isdigit() and last > self._until
        if self._text and self._text not in _fold_case(data):
            return []
        records = [record for record in data.split(b"\n") if record[_KIND] in _FULL_KINDS]
        if self._text:
            records = [r for r in records if self._text in _fold_case(r[PREFIX_BYTES:])]
        if self._since:
            records = [r for r in records if record_timestamp(r) >= self._since]
        if self._until:
            records = [r for r in records if record_timestamp(r) <= self._until]
        skipped = min(self._skip, len(records))
        self._skip -= skipped
        return records[skipped:]


def _fold_case(data: bytes) -> bytes:
    return data.lower() if data.isascii() else data.decode(errors="replace").casefold().encode()


class PositionTracker:
    """Follows the position after the records that were added."""

    def __init__(self) -> None:
        self._timestamp = b""
        self._count = 0

    @property
    def position(self) -> LogPosition:
        """The last record's time, and the number of records with that time."""
        return LogPosition(parse_record_time(self._timestamp + b"Z"), self._count)

    def add(self, timestamp: bytes) -> None:
        """Count a record with a timestamp in UTC."""
        self._count = self._count + 1 if timestamp == self._timestamp else 1
        self._timestamp = timestamp


class TailFinder:
    """Finds where the last `tail` lines of a `LineFilter` start, without storing the lines."""

    def __init__(self, tail: int) -> None:
        self._tail = tail
        self._tracker = PositionTracker()
        # For each block that holds a part of the tail: the position before it, and its lines.
        self._blocks: deque[tuple[LogPosition, int]] = deque()
        self._count = 0

    @property
    def count(self) -> int:
        """The number of lines in the tail."""
        return min(self._count, self._tail)

    def add(self, records: Sequence[bytes]) -> None:
        """Count the next selected records."""
        if not records:
            return
        self._tracker.add(record_timestamp(records[0]))
        first = self._tracker.position
        self._blocks.append((LogPosition(first.moment_ns, first.count - 1), len(records)))
        for record in records[1:]:
            self._tracker.add(record_timestamp(record))
        self._count += len(records)
        while len(self._blocks) > 1 and self._count - self._blocks[0][1] >= self._tail:
            self._count -= self._blocks.popleft()[1]

    def resolve(self, options: LogOptions) -> LogOptions:
        """Return the options with which a new `LineFilter` selects only the tail."""
        if not self._blocks:
            return replace(options, tail=None)
        start = self._blocks[0][0]
        return options.after(LogPosition(start.moment_ns, start.count + self._count - self.count))


class FilteredRenderer(LogRenderer):
    """Renders only the lines that pass a filter, which replaces the query's own times."""

    def __init__(self, query: LogQuery, lines: LineFilter) -> None:
        super().__init__(replace(query, since_ns=0, until_ns=0, skip=0))
        self._lines = lines

    def feed(self, block: bytes) -> bytes:
        """Render the selected lines that a block completes."""
        return self._render(self._lines.feed(block))

    def flush(self) -> bytes:
        """Render the selected unterminated lines, at the end of the log."""
        return self._render(self._lines.flush())

    def _render(self, records: list[bytes]) -> bytes:
        self.finished = False  # a finished renderer would drop the lines of `flush`
        rendered = super().feed(b"\n".join([*records, b""]))
        self.finished = self._lines.is_finished
        return rendered
