"""Wait for the next write to a log with one-shot inotify watches; an idle log costs nothing.

A watch is removed after its first event (IN_ONESHOT), so even a container that writes continuously
wakes the daemon only once per request.
Source:  inotify(7).
"""

from __future__ import annotations

import asyncio
from pathlib import Path

from engine.adapters.logs.inotify import IN_MODIFY, IN_MOVE_SELF, IN_ONESHOT, IN_Q_OVERFLOW, Inotify
from skep.process.tasks import resolve_future

_FALLBACK_POLL_S = 0.5


class LogWriteWatcher:
    """Provides futures for the next write to a file; falls back to a timer if inotify fails."""

    def __init__(self, *, include_renames: bool = False) -> None:
        """With `include_renames`, renaming the file counts as a write."""
        self._mask = IN_MODIFY | IN_ONESHOT | (IN_MOVE_SELF if include_renames else 0)
        self._inotify = Inotify(self._on_events)
        self._waiters: dict[int, asyncio.Future[None]] = {}

    def watch_next_write(self, path: Path) -> asyncio.Future[None]:
        """Return a future for the next write; each file can have only one waiter."""
        loop = asyncio.get_running_loop()
        future: asyncio.Future[None] = loop.create_future()
        try:
            watch = self._inotify.add_watch(path, self._mask)
        except OSError:
            timer = loop.call_later(_FALLBACK_POLL_S, resolve_future, future)
            future.add_done_callback(lambda _: timer.cancel())
            return future
        self._waiters[watch] = future
        future.add_done_callback(lambda completed: self._on_future_done(watch, completed))
        return future

    def close(self) -> None:
        """Close the inotify instance."""
        self._inotify.close()
        self._waiters.clear()

    def _on_future_done(self, watch: int, future: asyncio.Future[None]) -> None:
        if self._waiters.get(watch) is not future:
            return  # another caller waits for the same file
        del self._waiters[watch]
        if future.cancelled():
            self._inotify.remove_watch(watch)

    def _on_events(self, events: list[tuple[int, int]]) -> None:
        for watch, mask in events:
            for changed in list(self._waiters) if mask & IN_Q_OVERFLOW else [watch]:
                if changed in self._waiters:
                    resolve_future(self._waiters[changed])
