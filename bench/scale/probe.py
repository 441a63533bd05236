"""A client that repeats requests in a thread, and records how long they take."""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Callable
from typing import Self

from tests.integration.managers.process import ManagerResponse

_PAUSE_S = 0.02


class Probe(threading.Thread):
    """Calls `send` with 0, 1, 2 and so on during a `with` block, with a short pause after each."""

    def __init__(self, send: Callable[[int], ManagerResponse]) -> None:
        super().__init__()
        self.failures = 0
        self._send = send
        self._times_s: list[float] = []
        self._should_stop = threading.Event()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._should_stop.set()
        self.join()

    def run(self) -> None:
        """Send requests until the block ends."""
        for number in itertools.count():
            started_s = time.perf_counter()
            try:
                self.failures += self._send(number).status >= 400
            except OSError:
                self.failures += 1
            self._times_s.append(time.perf_counter() - started_s)
            if self._should_stop.wait(_PAUSE_S):
                return

    @property
    def p99_ms(self) -> float:
        """The 99th percentile of the requests' times."""
        return sorted(self._times_s)[int(len(self._times_s) * 0.99)] * 1e3
