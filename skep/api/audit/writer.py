"""Write the records of one series in a thread, and buffer them in memory while writes fail."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Final

import msgspec
import structlog

from skep.api.audit.files import Series, SeriesWriter
from skep.api.types.auth.audit import AuditRecord
from skep.process.notifier import Notifier

log = structlog.get_logger(__name__)

MAX_BACKLOG_BYTES: Final = 4 << 20
_WAIT_TIMEOUT_S: Final = 2.0
_RETRY_INTERVAL_S: Final = 1.0


class RecordWriter:
    """A bounded queue of records, with the task that drains it.

    describe_loss: builds the record that reports how many records were dropped.
    """

    def __init__(self, series: Series, describe_loss: Callable[[int], AuditRecord]) -> None:
        self._series = series
        self._file = SeriesWriter(series)
        self._describe_loss = describe_loss
        # Use a dedicated thread, so that a response never waits for other work in the default pool.
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="audit")
        self._backlog: list[bytes] = []
        self._backlog_bytes = 0
        self._written_count = 0
        self._lost_count = 0
        self._error = ""
        self._task: asyncio.Task[None] | None = None
        self._progress = Notifier()

    @property
    def is_full(self) -> bool:
        """Whether another record would be lost."""
        return self._backlog_bytes >= MAX_BACKLOG_BYTES

    @property
    def problem(self) -> str:
        """A description of the current write failure; "" if the last write succeeded."""
        if not self._error:
            return ""
        lost = f", and {self._lost_count} are lost" if self._lost_count else ""
        return (
            f"cannot write to {self._series.directory}: {self._error}; "
            f"{len(self._backlog)} records wait in memory{lost}"
        )

    def add(self, record: AuditRecord) -> None:
        """Queue a record, or count it as lost if the queue is full."""
        if self.is_full:
            self._lost_count += 1
            return
        self._enqueue(record)
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._drain())

    async def flush(self) -> None:
        """Wait until the queued records are in the file, unless the disk fails or hangs."""
        count = self._written_count + len(self._backlog)
        try:
            async with asyncio.timeout(_WAIT_TIMEOUT_S):
                await self._progress.wait_for(
                    lambda: self._written_count >= count or bool(self._error)
                )
        except TimeoutError:
            self._report_error(f"no response within {_WAIT_TIMEOUT_S:g} s")

    async def close(self) -> None:
        """Try once more to write the queued records, and log how many are lost."""
        self._error = "" if self._backlog else self._error
        await self.flush()
        if self._task is not None:
            self._task.cancel()
            with suppress(asyncio.CancelledError):
                await self._task
        self._thread.shutdown(wait=False)
        if count := len(self._backlog) + self._lost_count:
            log.error("audit.records_lost", series=self._series.name, count=count)

    def _enqueue(self, record: AuditRecord) -> None:
        self._backlog.append(msgspec.json.encode(record) + b"\n")
        self._backlog_bytes += len(self._backlog[-1])

    async def _drain(self) -> None:
        loop = asyncio.get_running_loop()
        while self._backlog:
            count, lines = len(self._backlog), b"".join(self._backlog)
            try:
                await loop.run_in_executor(self._thread, self._file.append, lines)
            except OSError as error:
                self._report_error(str(error.strerror).lower())
                await asyncio.sleep(_RETRY_INTERVAL_S)
            else:
                self._mark_written(count, len(lines))

    def _mark_written(self, count: int, size_bytes: int) -> None:
        del self._backlog[:count]
        self._backlog_bytes -= size_bytes
        self._written_count += count
        if self._error:
            log.info("audit.written_again", series=self._series.name)
            self._error = ""
        if self._lost_count:
            log.error("audit.records_lost", series=self._series.name, count=self._lost_count)
            self._enqueue(self._describe_loss(self._lost_count))
            self._lost_count = 0
        self._progress.notify()

    def _report_error(self, error: str) -> None:
        if not self._error:
            log.error("audit.not_written", directory=str(self._series.directory), error=error)
        self._error = error
        self._progress.notify()
