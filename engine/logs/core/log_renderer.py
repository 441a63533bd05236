"""Parse the log file that the monitor (conmon) writes, and render it for `docker logs`.

Record format:  `2024-01-01T00:00:00.000000000+00:00 stdout F text` and a newline. The fields are
                separated by spaces: a 35-byte timestamp, the stream, F or P, and the text, which
                may contain any byte except a newline. F marks a full line; P marks a partial line,
                which continues in the stream's next record.
Source:         Kubernetes' CRI log format; conmon's `k8s-file`.

A record's "kind" is its stream together with its F or P flag.

A fast path renders a whole block at once. The slow path handles one record at a time, for blocks
that need filtering or contain partial lines.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

from engine.core.timestamps import format_utc, parse_timestamp
from engine.logs.core.partial_lines import PartialLineJoiner
from skep.api.errors import InvalidArgument
from skep.api.frames import HEADER, Stream
from skep.api.types.monitoring.logs import LogPosition

TIMESTAMP_BYTES = 29
PREFIX_BYTES = 45
MAX_RECORD_BYTES = 1 << 20

_ZONE = slice(29, 35)
_KIND = slice(36, 45)
_ZONE_AND_KIND = slice(29, 45)
_UTC = b"+00:00"
_TIMESTAMP_END = b"Z "
_FULL_KINDS = {b"stdout F ": Stream.STDOUT, b"stderr F ": Stream.STDERR}
_PARTIAL_KINDS = {b"stdout P ": Stream.STDOUT, b"stderr P ": Stream.STDERR}


class LogQuery(Struct, frozen=True, kw_only=True):
    """A client's request for a log; times are nanoseconds since the epoch, or 0 if unset.

    `tail` is a number of lines, or None for all lines. `raw` omits the stream frame headers.
    `details` is a prefix for each line; if it is set, partial lines are joined first. Of the
    records whose timestamp equals `since_ns`, the first `skip` are omitted. `block_bytes` limits
    the size of each read. With `reports_end`, an empty chunk is yielded whenever a client that is
    following the log catches up with its end.
    """

    stdout: bool = True
    stderr: bool = True
    since_ns: int = 0
    until_ns: int = 0
    timestamps: bool = False
    tail: int | None = None
    raw: bool = False
    details: bytes = b""
    skip: int = 0
    block_bytes: int = 0
    reports_end: bool = False


class _FrameHeaderCache(dict[int, bytes]):
    """A cache of stream frame headers, keyed by the record's length without its newline."""

    def __init__(self, stream: Stream, prefix_bytes: int = 0) -> None:
        super().__init__()
        self._stream = stream
        self._overhead_bytes = PREFIX_BYTES - prefix_bytes - 1

    def __missing__(self, record_bytes: int) -> bytes:
        header = HEADER.pack(self._stream, record_bytes - self._overhead_bytes)
        self[record_bytes] = header
        return header


class LogRenderer:
    """Renders consecutive blocks of one log for the client. A block may end mid-record.

    `finished` is set once a record later than `until` is found; no more output follows.
    """

    def __init__(self, query: LogQuery) -> None:
        self.finished = False
        self._query = query
        selection = {Stream.STDOUT: query.stdout, Stream.STDERR: query.stderr}
        self._streams = {stream for stream, is_selected in selection.items() if is_selected}
        self._since = format_utc(query.since_ns).encode() if query.since_ns else b""
        self._until = format_utc(query.until_ns).encode() if query.until_ns else b""
        self._skip = query.skip
        self._last_timestamp = b""
        self._last_timestamp_count = 0
        self._carry = b""  # the incomplete record at the end of the last block
        # For each stream, whether its last record was a partial line.
        self._in_partial_line = {Stream.STDOUT: False, Stream.STDERR: False}
        self._headers = {kind: _FrameHeaderCache(stream) for kind, stream in _FULL_KINDS.items()}
        self._timestamped_headers = {
            _UTC + b" " + kind: _FrameHeaderCache(stream, TIMESTAMP_BYTES + len(_TIMESTAMP_END))
            for kind, stream in _FULL_KINDS.items()
        }
        self._joiner = PartialLineJoiner() if query.details and not query.raw else None
        self._fast_path = self._select_fast_path()

    def feed(self, block: bytes) -> bytes:
        """Render the records of a block; an incomplete record is buffered until the next block.

        Malformed records, such as those truncated by a host crash, are skipped.
        """
        if self.finished:
            return b""
        if self._joiner is not None:
            block = self._joiner.feed(block)
        records = (self._carry + block if self._carry else block).split(b"\n")
        self._carry = records.pop()
        if len(self._carry) > MAX_RECORD_BYTES:
            self._carry = b""
        if not records:
            return b""
        self._update_position(records)
        if self._fast_path is not None and self._is_block_in_range(records[0], records[-1]):
            rendered = self._fast_path(records)
            if rendered is not None:
                return rendered
        return self._render_record_by_record(records)

    def flush(self) -> bytes:
        """Render the buffered unterminated lines, at the end of the log."""
        if self._joiner is None:
            return b""
        rest, self._joiner = self._joiner.flush(), None
        return self.feed(rest)

    @property
    def position(self) -> LogPosition | None:
        """The current read position; None if nothing was read or the last record is malformed."""
        try:
            time_ns = parse_timestamp(self._last_timestamp.decode("ascii", "replace"))
        except InvalidArgument:
            return None
        return LogPosition(time_ns, self._last_timestamp_count)

    def _update_position(self, records: list[bytes]) -> None:
        """Store the last record's timestamp, and how many consecutive records share it."""
        last_timestamp = records[-1][: _ZONE.stop]
        count = 0
        for record in reversed(records):
            if not record.startswith(last_timestamp):
                break
            count += 1
        if count == len(records) and last_timestamp == self._last_timestamp:
            count += self._last_timestamp_count
        self._last_timestamp, self._last_timestamp_count = last_timestamp, count

    def _select_fast_path(self) -> Callable[[list[bytes]], bytes | None] | None:
        query = self._query
        if query.details or len(self._streams) < 2:
            return None
        if query.timestamps:
            return None if query.raw else self._render_timestamped
        return self._render_raw if query.raw else self._render_framed

    def _is_block_in_range(self, first: bytes, last: bytes) -> bool:
        if not self._since and not self._until:
            return True
        if self._skip:
            return False
        is_after_since = (
            first[_ZONE] == last[_ZONE] == _UTC and first[:TIMESTAMP_BYTES] >= self._since
        )
        return is_after_since and (not self._until or last[:TIMESTAMP_BYTES] <= self._until)

    def _render_framed(self, records: list[bytes]) -> bytes | None:
        headers = self._headers
        try:
            frames = [
                headers[record[_KIND]][len(record)] + record[PREFIX_BYTES:] for record in records
            ]
        except KeyError:
            return None  # a partial or malformed record: take the slow path
        if any(self._in_partial_line.values()):
            self._in_partial_line = dict.fromkeys(self._in_partial_line, False)
        frames.append(b"")
        return b"\n".join(frames)

    def _render_timestamped(self, records: list[bytes]) -> bytes | None:
        if any(self._in_partial_line.values()):
            return None
        headers = self._timestamped_headers
        try:
            frames = [
                headers[record[_ZONE_AND_KIND]][len(record)]
                + record[:TIMESTAMP_BYTES]
                + _TIMESTAMP_END
                + record[PREFIX_BYTES:]
                for record in records
            ]
        except KeyError:
            return None
        frames.append(b"")
        return b"\n".join(frames)

    def _render_raw(self, records: list[bytes]) -> bytes | None:
        if any(record[_KIND] not in _FULL_KINDS for record in records):
            return None
        texts = [record[PREFIX_BYTES:] for record in records]
        texts.append(b"")
        return b"\n".join(texts)

    def _render_record_by_record(self, records: list[bytes]) -> bytes:
        parts: list[bytes] = []
        for record in records:
            kind = record[_KIND]
            stream = _FULL_KINDS.get(kind)
            is_full = stream is not None
            if stream is None:
                stream = _PARTIAL_KINDS.get(kind)
            if stream is None:
                continue
            is_continuation = self._in_partial_line[stream]
            self._in_partial_line[stream] = not is_full
            if self._skip and self._is_skipped(record):
                continue
            if stream not in self._streams:
                continue
            if not self._is_in_range(record):
                if self.finished:
                    break
                continue
            text = record[PREFIX_BYTES:] + b"\n" if is_full else record[PREFIX_BYTES:]
            if not is_continuation:
                text = self._build_prefix(record) + text
            if not self._query.raw:
                parts.append(HEADER.pack(stream, len(text)))
            parts.append(text)
        return b"".join(parts)

    def _is_skipped(self, record: bytes) -> bool:
        """Return whether a record is among the first `skip` records at the time `since_ns`."""
        timestamp = record_timestamp(record)
        if timestamp != self._since:
            self._skip = self._skip if timestamp < self._since else 0
            return False
        self._skip -= 1
        return True

    def _is_in_range(self, record: bytes) -> bool:
        if not self._since and not self._until:
            return True
        timestamp = record_timestamp(record)
        if self._until and timestamp > self._until:
            self.finished = True
            return False
        return timestamp >= self._since

    def _build_prefix(self, record: bytes) -> bytes:
        if self._query.timestamps:
            return record_timestamp(record) + _TIMESTAMP_END + self._query.details
        return self._query.details


def record_timestamp(record: bytes) -> bytes:
    """Return a record's timestamp converted to UTC, in the format of `format_utc`."""
    if record[_ZONE] == _UTC:
        return record[:TIMESTAMP_BYTES]
    try:
        time_ns = parse_timestamp(record[: _ZONE.stop].decode("ascii", "replace"))
    except InvalidArgument:
        return record[:TIMESTAMP_BYTES]
    return format_utc(time_ns).encode()
