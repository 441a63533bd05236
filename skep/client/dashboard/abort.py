"""A cancellation signal for threads: aborting it closes the connections that they block on."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager


class AbortSignal:
    """Runs the registered callbacks when a session or a stream ends. Thread-safe."""

    def __init__(self) -> None:
        self.is_aborted = False
        self._callbacks: list[Callable[[], None]] = []
        self._lock = threading.Lock()

    def abort(self) -> None:
        """Run the callbacks. Later calls do nothing."""
        with self._lock:
            if not self.is_aborted:
                self.is_aborted = True
                for callback in self._callbacks:
                    callback()

    @contextmanager
    def on_abort(self, callback: Callable[[], None]) -> Iterator[None]:
        """Register a callback for this block. If already aborted, call it immediately."""
        with self._lock:
            self._callbacks.append(callback)
            if self.is_aborted:
                callback()
        try:
            yield
        finally:
            with self._lock:
                self._callbacks.remove(callback)
