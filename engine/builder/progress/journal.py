"""The journal of one build: all of its news, for clients that watch and those that ask later."""

from __future__ import annotations

from collections.abc import AsyncIterator

from engine.builder.progress.events import ProgressEvent, VertexLog
from process.notifier import Notifier

_LOG_BYTES = 2 << 20  # of one step, as BuildKit cuts it; a note says so
_BUILD_LOG_BYTES = 128 << 20


class ProgressJournal:
    """News in order. Many may follow it, each from its beginning."""

    def __init__(self) -> None:
        self._news: list[ProgressEvent] = []
        self._is_closed = False
        self._changed = Notifier()
        self._logged: dict[str, int] = {}
        self._kept_bytes = 0

    def add(self, news: ProgressEvent) -> None:
        """Append what happened, and wake those who follow."""
        if isinstance(news, VertexLog) and not self._may_log(news):
            return
        self._news.append(news)
        self._changed.notify()

    def close(self) -> None:
        """Let followers end once they have read everything."""
        self._is_closed = True
        self._changed.notify()

    @property
    def events(self) -> tuple[ProgressEvent, ...]:
        """Everything so far."""
        return tuple(self._news)

    async def follow(self) -> AsyncIterator[list[ProgressEvent]]:
        """Yield everything, a list for each wait, until the journal is closed."""
        at = 0
        while True:
            if at < len(self._news):
                found, at = self._news[at:], len(self._news)
                yield found
            elif self._is_closed:
                return
            else:
                await self._changed.wait()

    def _may_log(self, news: VertexLog) -> bool:
        """Count output; a step that reaches its own limit or the build's gets a note instead."""
        before = self._logged.get(news.step, 0)
        if before >= _LOG_BYTES:
            return False
        if before + len(news.data) >= _LOG_BYTES:
            self._clip(news, _LOG_BYTES)
            return False
        if self._kept_bytes + len(news.data) > _BUILD_LOG_BYTES:
            self._clip(news, _BUILD_LOG_BYTES)
            return False
        self._logged[news.step] = before + len(news.data)
        self._kept_bytes += len(news.data)
        return True

    def _clip(self, news: VertexLog, limit_bytes: int) -> None:
        self._logged[news.step] = _LOG_BYTES
        note = f"\n[output clipped, log limit {limit_bytes >> 20}MiB reached]\n".encode()
        self._news.append(
            VertexLog(step=news.step, stream=news.stream, data=note, at_ns=news.at_ns)
        )
        self._changed.notify()
