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
    """Calls `send` with 0, 1, 2 and so on during a `with` block, with a short pause after each.

    period_s:  the least time between the starts of two calls.
    """

    def __init__(self, send: Callable[[int], ManagerResponse], period_s: float) -> None:
        super().__init__()
        self.failures = 0
        self._send = send
        self._period_s = period_s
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
            if self._should_stop.wait(max(_PAUSE_S, self._period_s - self._times_s[-1])):
                return

    @property
    def count(self) -> int:
        """The number of requests."""
        return len(self._times_s)

    def compute_quantile_ms(self, quantile: float) -> float:
        """Return a quantile of the requests' times."""
        return sorted(self._times_s)[int(self.count * quantile)] * 1e3
