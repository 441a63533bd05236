"""The journal of a build's progress events: steps report to it, and clients subscribe to it."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import contextmanager, suppress

from msgspec.structs import replace

from engine.builder.progress.events import (
    CANCELED,
    ProgressEvent,
    Vertex,
    VertexLog,
    VertexStatus,
    VertexWarning,
)
from skep.api.errors import SkepError
from skep.process.notifier import Notifier

_MAX_STEP_LOG_BYTES = 2 << 20  # BuildKit's limit
_MAX_BUILD_LOG_BYTES = 128 << 20

_UPDATE_INTERVAL_NS = 100_000_000


class ProgressJournal:
    """An append-only list of progress events. Each subscriber reads it from the start."""

    def __init__(self) -> None:
        self._events: list[ProgressEvent] = []
        self._closed = asyncio.Event()
        self._changed = Notifier()
        self._step_log_bytes: dict[str, int] = {}
        self._total_log_bytes = 0

    def add(self, event: ProgressEvent) -> None:
        """Append an event and wake the subscribers."""
        if isinstance(event, VertexLog) and not self._admit_log(event):
            return
        self._events.append(event)
        self._changed.notify()

    def close(self) -> None:
        """Close the journal. Subscribers stop after they have read the remaining events."""
        self._closed.set()
        self._changed.notify()

    @property
    def events(self) -> tuple[ProgressEvent, ...]:
        """All events so far."""
        return tuple(self._events)

    async def follow(self, interval_s: float = 0) -> AsyncIterator[list[ProgressEvent]]:
        """Yield all events in batches, until the journal is closed.

        After each batch, wait `interval_s` for more events, unless the journal closes first.
        """
        position = 0
        while True:
            if position < len(self._events):
                batch, position = self._events[position:], len(self._events)
                yield batch
                if interval_s:
                    with suppress(TimeoutError):
                        async with asyncio.timeout(interval_s):
                            await self._closed.wait()
            elif self._closed.is_set():
                return
            else:
                await self._changed.wait()

    def _admit_log(self, event: VertexLog) -> bool:
        """Charge output to the step's and the build's log limits; return whether to keep it.

        When a limit is reached, a truncation notice is appended instead.
        """
        logged_bytes = self._step_log_bytes.get(event.step, 0)
        if logged_bytes >= _MAX_STEP_LOG_BYTES:
            return False
        if logged_bytes + len(event.data) >= _MAX_STEP_LOG_BYTES:
            self._clip(event, _MAX_STEP_LOG_BYTES)
            return False
        if self._total_log_bytes + len(event.data) > _MAX_BUILD_LOG_BYTES:
            self._clip(event, _MAX_BUILD_LOG_BYTES)
            return False
        self._step_log_bytes[event.step] = logged_bytes + len(event.data)
        self._total_log_bytes += len(event.data)
        return True

    def _clip(self, event: VertexLog, limit_bytes: int) -> None:
        self._step_log_bytes[event.step] = _MAX_STEP_LOG_BYTES
        notice = f"\n[output clipped, log limit {limit_bytes >> 20}MiB reached]\n".encode()
        self._events.append(
            VertexLog(step=event.step, stream=event.stream, data=notice, at_ns=event.at_ns)
        )
        self._changed.notify()


def compute_vertex_id(name: str) -> str:
    """Return a stable digest for an internal vertex, which is not a step of the plan."""
    return f"sha256:{hashlib.sha256(name.encode()).hexdigest()}"


@contextmanager
def report_step(
    journal: ProgressJournal, now_ns: Callable[[], int], vertex: Vertex
) -> Iterator[None]:
    """Report the start of a step, and its completion, failure or cancellation."""
    vertex = replace(vertex, started_ns=now_ns())
    journal.add(vertex)
    try:
        yield
    except BaseException as error:
        message = error.message if isinstance(error, SkepError) else CANCELED
        journal.add(replace(vertex, completed_ns=now_ns(), error=message))
        raise
    journal.add(replace(vertex, completed_ns=now_ns()))


class StatusLines:
    """Sequential status lines of a step: starting a line completes the previous one."""

    def __init__(self, journal: ProgressJournal, now_ns: Callable[[], int], vertex_id: str) -> None:
        self._journal = journal
        self._now_ns = now_ns
        self._vertex_id = vertex_id
        self._current: VertexStatus | None = None

    def start(self, text: str) -> None:
        """Start a new status line."""
        self.finish()
        now = self._now_ns()
        self._current = VertexStatus(id=text, step=self._vertex_id, started_ns=now, at_ns=now)
        self._journal.add(self._current)

    def warn(self, text: str) -> None:
        """Report a warning, which the client prints at the end of the build."""
        self._journal.add(VertexWarning(step=self._vertex_id, short=text))

    def finish(self) -> None:
        """Complete the current status line."""
        if self._current is not None:
            now = self._now_ns()
            self._journal.add(replace(self._current, completed_ns=now, at_ns=now))
            self._current = None


class TransferProgress:
    """A status line that shows the number of bytes transferred."""

    def __init__(
        self, journal: ProgressJournal, now_ns: Callable[[], int], vertex_id: str, text: str
    ) -> None:
        self._journal = journal
        self._now_ns = now_ns
        self._status = VertexStatus(id=text, step=vertex_id, started_ns=now_ns())

    def update(self, current: int) -> None:
        """Report the current byte count, at most ten times a second."""
        now, self._status = self._now_ns(), replace(self._status, current=current)
        if now - self._status.at_ns >= _UPDATE_INTERVAL_NS:
            self._status = replace(self._status, at_ns=now)
            self._journal.add(self._status)

    def finish(self) -> None:
        """Report that the transfer is complete."""
        now = self._now_ns()
        self._journal.add(replace(self._status, at_ns=now, completed_ns=now))
