"""Watch for log writes and rotations with inotify, without polling.

One inotify instance serves all readers, since Linux allows only 128 per user. It watches the log's
directory, so that it also sees the new file after a rotation.

Source:  inotify(7).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

import structlog

from engine.logs.adapters.inotify import (
    IN_CREATE,
    IN_IGNORED,
    IN_MODIFY,
    IN_MOVE_SELF,
    IN_MOVED_TO,
    IN_ONESHOT,
    IN_Q_OVERFLOW,
    Inotify,
)
from skep.process.tasks import resolve_future

log = structlog.get_logger(__name__)

_MASK = IN_MODIFY | IN_CREATE | IN_MOVED_TO


class LogDirectoryWatcher:
    """Calls listeners when a file in a directory changes."""

    def __init__(self) -> None:
        self._inotify = Inotify(self._on_events)
        self._listeners: dict[int, set[Callable[[], None]]] = {}
        self._watch_by_directory: dict[Path, int] = {}

    def add(self, directory: Path, listener: Callable[[], None]) -> bool:
        """Call `listener` at every change; return False if inotify watches are exhausted."""
        watch = self._watch_by_directory.get(directory)
        if watch is None:
            try:
                watch = self._inotify.add_watch(directory, _MASK)
            except OSError as error:
                log_fields = {"path": str(directory)} if self._inotify.is_open else {}
                log.warning("log.unwatched", **log_fields, errno=error.errno)
                return False
            self._watch_by_directory[directory] = watch
        self._listeners.setdefault(watch, set()).add(listener)
        return True

    def remove(self, directory: Path, listener: Callable[[], None]) -> None:
        """Remove a listener, if it was added."""
        watch = self._watch_by_directory.get(directory)
        if watch is None:
            return
        listeners = self._listeners.get(watch, set())
        listeners.discard(listener)
        if not listeners:
            self._forget(watch)
            self._inotify.remove_watch(watch)

    def close(self) -> None:
        """Close the inotify instance."""
        self._inotify.close()
        self._listeners.clear()
        self._watch_by_directory.clear()

    def _on_events(self, events: list[tuple[int, int]]) -> None:
        changed: set[int] = set()
        for watch, mask in events:
            changed.add(watch)
            if mask & IN_Q_OVERFLOW:
                changed.update(self._listeners)
            if mask & IN_IGNORED:
                self._forget(watch)
        for watch in changed:
            for listener in tuple(self._listeners.get(watch, ())):
                listener()

    def _forget(self, watch: int) -> None:
        """Drop a removed watch, and notify its listeners one last time."""
        for listener in self._listeners.pop(watch, ()):
            listener()
        self._watch_by_directory = {
            path: number for path, number in self._watch_by_directory.items() if number != watch
        }


# Wait for the next write to a log with one-shot inotify watches; an idle log costs nothing.
#
# A watch is removed after its first event (IN_ONESHOT), so even a container that writes
# continuously wakes the daemon only once per request.
# Source:  inotify(7).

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
