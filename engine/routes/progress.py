"""Stream the progress of long operations as JSON lines, which the docker CLI shows as bars."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable

import structlog

from engine.builder.dockerfile.errors import StepFailed
from skep.api.errors import SkepError
from skep.api.progress import (
    aux_line,
    builder_aux_line,
    error_line,
    layer_status_line,
    progress_line,
    status_line,
    stream_line,
)
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_MIN_UPDATE_INTERVAL_NS = 100_000_000


class ProgressFeed:
    """Implements `ProgressOutput`.

    Lines are buffered until the client reads them, and only the latest position of each progress
    bar is kept. The buffer is therefore bounded by the number of layers, even for a slow client.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._lines: list[bytes] = []
        self._bar_line_indexes: dict[str, int] = {}
        self._updated_ns: dict[str, int] = {}
        self._wakeup = asyncio.Event()
        self._is_finished = False

    def report_message(self, status: str, item: str = "") -> None:
        """Send a plain message."""
        self._append(status_line(status, item))

    def report_step(self, status: str, item: str) -> None:
        """Send the current step of a layer."""
        self._bar_line_indexes.pop(item, None)
        self._updated_ns.pop(item, None)
        self._append(layer_status_line(status, item))

    def report_bytes(self, status: str, item: str, current: int, total: int) -> None:
        """Send the progress of a layer, at most ten times a second and at the end."""
        now_ns = self._clock.now_ns()
        last_ns = self._updated_ns.get(item)
        if (
            last_ns is not None
            and 0 <= now_ns - last_ns < _MIN_UPDATE_INTERVAL_NS
            and current < total
        ):
            return
        self._updated_ns[item] = now_ns
        line = progress_line(status, item, current, total)
        if (index := self._bar_line_indexes.get(item)) is not None:
            self._lines[index] = line
            return
        self._bar_line_indexes[item] = len(self._lines)
        self._append(line)

    def report_aux(self, value: object) -> None:
        """Send a machine-readable value in the `aux` field."""
        self._append(aux_line(value))

    def report_build_aux(self, value: object, item: str = "") -> None:
        """Send a build's machine-readable value in the `aux` field, with an `id`."""
        self._append(builder_aux_line(value, item))

    def report_output(self, text: str) -> None:
        """Send output that clients display unchanged."""
        self._append(stream_line(text))

    def end(self) -> None:
        """Mark the stream as finished."""
        self._is_finished = True
        self._wakeup.set()

    async def batches(self) -> AsyncIterator[bytes]:
        """Yield the buffered lines whenever there are any, until `end` is called."""
        while self._lines or not self._is_finished:
            await self._wakeup.wait()
            self._wakeup.clear()
            if self._lines:
                lines, self._lines = self._lines, []
                self._bar_line_indexes.clear()
                yield b"".join(lines)
            if self._is_finished:
                self._wakeup.set()

    def _append(self, line: bytes) -> None:
        self._lines.append(line)
        self._wakeup.set()


async def stream_progress(
    clock: Clock, work: Callable[[ProgressFeed], Awaitable[None]]
) -> AsyncIterator[bytes]:
    """Start `work`, wait for its first progress line, and return an iterator over all lines.

    The work is cancelled if the client stops reading. An error after the first line is sent as the
    last line.

    Errors:  any error that the work raises before its first line.
    """
    feed = ProgressFeed(clock)
    task = asyncio.ensure_future(work(feed))
    task.add_done_callback(lambda _: feed.end())
    lines = feed.batches()
    try:
        first = await anext(lines, b"")
        if not first:
            await task
    except BaseException:
        await _cancel(task)
        raise
    return _ProgressLines(first, lines, task)


class _ProgressLines:
    """The progress lines of a task; closing the iterator cancels the task."""

    def __init__(
        self, first: bytes, lines: AsyncIterator[bytes], task: asyncio.Future[None]
    ) -> None:
        self._first = first
        self._lines = lines
        self._task = task
        self._is_finished = False

    def __aiter__(self) -> _ProgressLines:
        return self

    async def __anext__(self) -> bytes:
        if self._first:
            first, self._first = self._first, b""
            return first
        if self._is_finished:
            raise StopAsyncIteration
        try:
            return await anext(self._lines)
        except StopAsyncIteration:
            self._is_finished = True
            try:
                await self._task
            except SkepError as error:
                code = error.exit_code if isinstance(error, StepFailed) else 0
                return error_line(error.message, code)
            except Exception as error:  # the client would otherwise see only a dropped connection
                log.exception("request.stream_failed")
                return error_line(f"internal error: {type(error).__name__}: {error}")
            raise

    async def aclose(self) -> None:
        """Cancel the task, if it is still running."""
        await _cancel(self._task)


async def _cancel(task: asyncio.Future[None]) -> None:
    task.cancel()
    await asyncio.wait([task])
    if not task.cancelled():
        task.exception()  # otherwise asyncio logs "exception was never retrieved"
