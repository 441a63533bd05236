"""inotify, one event at a time: learn that a log grew, and pay nothing while it does not.

A watch ends with its first event (IN_ONESHOT), so a container that writes as fast as it can wakes
the daemon only as often as the daemon asks.
Source:  inotify(7).
"""

from __future__ import annotations

import asyncio
from pathlib import Path

from engine.adapters.logs.inotify import (
    IN_MODIFY,
    IN_MOVE_SELF,
    IN_ONESHOT,
    IN_Q_OVERFLOW,
    Inotify,
)

_UNWATCHED_S = 0.5


class LogGrowth:
    """Futures of the next write to a file; where the kernel gives no watch they come by time."""

    def __init__(self, *, notes_moves: bool = False) -> None:
        """With `notes_moves` the file's renaming counts as a write."""
        self._mask = IN_MODIFY | IN_ONESHOT | (IN_MOVE_SELF if notes_moves else 0)
        self._inotify = Inotify(self._on_events)
        self._waiting: dict[int, asyncio.Future[None]] = {}

    def expect(self, path: Path) -> asyncio.Future[None]:
        """Return a future of the next write; one waiter for a file."""
        loop = asyncio.get_running_loop()
        future: asyncio.Future[None] = loop.create_future()
        try:
            watch = self._inotify.add_watch(path, self._mask)
        except OSError:
            timer = loop.call_later(_UNWATCHED_S, _resolve, future)
            future.add_done_callback(lambda _: timer.cancel())
            return future
        self._waiting[watch] = future
        future.add_done_callback(lambda done: self._done(watch, done))
        return future

    def close(self) -> None:
        """Give the instance back."""
        self._inotify.close()
        self._waiting.clear()

    def _done(self, watch: int, future: asyncio.Future[None]) -> None:
        if self._waiting.get(watch) is not future:
            return  # another caller waits for the same file
        del self._waiting[watch]
        if future.cancelled():
            self._inotify.remove_watch(watch)

    def _on_events(self, events: list[tuple[int, int]]) -> None:
        for watch, mask in events:
            for changed in list(self._waiting) if mask & IN_Q_OVERFLOW else [watch]:
                if changed in self._waiting:
                    _resolve(self._waiting[changed])


def _resolve(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)
