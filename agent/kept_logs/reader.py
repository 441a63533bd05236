"""Search the logs of many tasks, and merge them by time. Everything here blocks.

A log is opened only once the merge has reached the creation of its container, so thousands of
short tasks need only as many open files as tasks once ran together.
"""

from __future__ import annotations

import gzip
import heapq
import os
import threading
import zlib
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import closing
from functools import partial
from itertools import count
from typing import Final, NamedTuple

import structlog
from msgspec.structs import replace

from agent.executor.core.task_to_container import LABEL_PREFIX
from agent.executor.interface import ContainerLogChunk
from agent.kept_logs.core.task_log import TaskLog
from engine.core.timestamps import format_utc
from engine.logs.adapters.log_segments import Segment
from engine.logs.core.line_filter import LineFilter, PositionTracker, TailFinder
from engine.logs.core.log_renderer import PREFIX_BYTES, record_timestamp
from engine.logs.core.log_tail import find_tail_offset
from skep.api.frames import Stream, pack_frame
from skep.api.types.monitoring.logs import LogOptions

log = structlog.get_logger(__name__)

_BLOCK_BYTES: Final = 64 << 10
_CHUNK_BYTES: Final = 32 << 10
_STREAM: Final = slice(36, 42)


class _Part(NamedTuple):
    """A log, and the options that select its lines. `tail` only tells where to start reading."""

    task: TaskLog
    options: LogOptions
    tail: int | None = None


class LogReader:
    """Serves one request. `open_log` returns a log's files, oldest first. Errors: OSError."""

    def __init__(self, open_log: Callable[[TaskLog], list[Segment]]) -> None:
        self._open_log = open_log
        self._is_cancelled = threading.Event()

    def cancel(self) -> None:
        """Make every read end at its next block. May be called from any thread."""
        self._is_cancelled.set()

    def iter_chunks(
        self, tasks: Sequence[TaskLog], options: LogOptions
    ) -> Generator[ContainerLogChunk, None, None]:
        """Yield the selected lines in frames, with their timestamps and their tasks' names."""
        tracker, frames, size_bytes = PositionTracker(), [], 0
        with closing(self._merge(self._plan(tasks, replace(options, skip=0)))) as lines:
            for number, (timestamp, context, record) in enumerate(lines):
                tracker.add(timestamp)
                if number < options.skip and tracker.position.moment_ns == options.since_ns:
                    continue
                stream = Stream.STDERR if record[_STREAM] == b"stderr" else Stream.STDOUT
                text = b"%bZ %b %b\n" % (timestamp, context, record[PREFIX_BYTES:])
                frames.append(pack_frame(stream, text))
                size_bytes += len(text)
                if size_bytes >= _CHUNK_BYTES:
                    yield ContainerLogChunk(b"".join(frames), tracker.position)
                    frames, size_bytes = [], 0
        if frames:
            yield ContainerLogChunk(b"".join(frames), tracker.position)

    def iter_texts(self, tasks: Sequence[TaskLog], options: LogOptions) -> Iterator[bytes]:
        """Yield the text of each selected line."""
        return (record[PREFIX_BYTES:] for _, _, record in self._merge(self._plan(tasks, options)))

    def _plan(self, tasks: Sequence[TaskLog], options: LogOptions) -> list[_Part]:
        """Select the logs to read. The tasks of one service share `tail`, the last to end first."""
        tasks = [task for task in tasks if _may_have_lines(task, options)]
        if options.tail is None:
            return [_Part(task, options) for task in tasks]
        parts, remaining = [], dict[str, int]()
        for task in sorted(tasks, key=lambda task: (bool(task.finished_ns), -task.finished_ns)):
            if not (tail := remaining.get(task.service_name, options.tail)):
                continue
            finder = TailFinder(tail)
            # Without these filters, the selected lines are the last of the log.
            start = None if options.search or options.until_ns else tail
            for records in self._iter_blocks(_Part(task, options, start)):
                finder.add(records)
            remaining[task.service_name] = tail - finder.count
            if finder.count:
                parts.append(_Part(task, finder.resolve(options), start))
        return parts

    def _merge(self, parts: list[_Part]) -> Generator[tuple[bytes, bytes, bytes], None, None]:
        """Yield each line's timestamp, its task's details, and its record."""
        unopened = sorted(
            (format_utc(part.task.created_ns).encode(), part.task.container_id, part)
            for part in parts
        )[::-1]
        heap: list[tuple[bytes, int, bytes, bytes, Generator[bytes, None, None]]] = []
        order = count()
        try:
            while (heap or unopened) and not self._is_cancelled.is_set():
                if unopened and (not heap or unopened[-1][0] <= heap[0][0]):
                    part = unopened.pop()[2]
                    records = self._iter_records(part)
                    if (first := next(records, None)) is not None:
                        context = _format_context(part.task)
                        entry = record_timestamp(first), next(order), first, context, records
                        heapq.heappush(heap, entry)
                    continue
                timestamp, number, record, context, records = heap[0]
                yield timestamp, context, record
                if (following := next(records, None)) is None:
                    heapq.heappop(heap)
                else:
                    entry = record_timestamp(following), number, following, context, records
                    heapq.heapreplace(heap, entry)
        finally:
            for *_, records in heap:
                records.close()

    def _iter_records(self, part: _Part) -> Generator[bytes, None, None]:
        with closing(self._iter_blocks(part)) as blocks:
            for records in blocks:
                yield from records

    def _iter_blocks(self, part: _Part) -> Generator[list[bytes], None, None]:
        """Yield the selected records of each block of a log."""
        lines = LineFilter(part.options)
        segments = [] if self._is_cancelled.is_set() else self._open_log(part.task)
        try:
            offset = _find_start(segments[-1], part.tail) if segments and part.tail else 0
            for segment in segments[-1:] if offset else segments:
                for block in _read_blocks(segment, offset):
                    if self._is_cancelled.is_set():
                        return
                    yield lines.feed(block)
                    if lines.is_finished:
                        break
            yield lines.flush()
        finally:
            for segment in segments:
                segment.close()


def _may_have_lines(task: TaskLog, options: LogOptions) -> bool:
    is_too_old = 0 < task.removed_ns < options.since_ns
    return not is_too_old and not 0 < options.until_ns < task.created_ns


def _find_start(segment: Segment, tail: int) -> int:
    """Return where the last lines start in a log's newest file; 0 if older files are needed."""
    if segment.is_compressed:
        return 0
    size_bytes = os.fstat(segment.fd).st_size
    return find_tail_offset(lambda at, size: os.pread(segment.fd, size, at), size_bytes, tail)[0]


def _read_blocks(segment: Segment, offset: int) -> Iterator[bytes]:
    """Yield a file's content. Decompress in memory, since the disk may be full."""
    if not segment.is_compressed:
        # Stop at the present size, since a task that still runs may write faster than we read.
        for start in range(offset, os.fstat(segment.fd).st_size, _BLOCK_BYTES):
            yield os.pread(segment.fd, _BLOCK_BYTES, start)
        return
    try:
        with os.fdopen(segment.fd, "rb", closefd=False) as file, gzip.open(file) as plain:
            yield from iter(partial(plain.read1, _BLOCK_BYTES), b"")
    except (EOFError, gzip.BadGzipFile, zlib.error) as error:
        log.warning("log.damaged", reason=str(error))
        yield b"\n"  # end the broken record, so that it does not swallow the next file's first


def _format_context(task: TaskLog) -> bytes:
    """Return the details of a task's lines, with the names that the managers may have forgotten."""
    ids = {"node": task.node_id, "service": task.service_id, "task": task.task_id}
    context = ",".join(f"{LABEL_PREFIX}{kind}.id={id_}" for kind, id_ in ids.items())
    return f"{context},kept={task.service_name}.{task.slot}".encode()
