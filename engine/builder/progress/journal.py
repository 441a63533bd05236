"""The progress events of one build, kept for live and late subscribers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress

from engine.builder.progress.events import ProgressEvent, VertexLog
from skep.process.notifier import Notifier

_MAX_STEP_LOG_BYTES = 2 << 20  # BuildKit's limit
_MAX_BUILD_LOG_BYTES = 128 << 20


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

        After a batch, events collect for `interval_s`, or until the journal is closed.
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
