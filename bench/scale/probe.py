"""A client that sends requests at a fixed rate, and records how long they take."""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Self

from tests.integration.managers.process import ManagerResponse

_MAX_CONCURRENT_REQUESTS = 64


class Probe(threading.Thread):
    """Calls `send` with 0, 1, 2 and so on during a `with` block, once in each period.

    A call does not wait for the one before it, so a slow manager gets as many as a fast one.
    """

    def __init__(self, send: Callable[[int], ManagerResponse], period_s: float) -> None:
        super().__init__()
        self._send = send
        self._period_s = period_s
        self._times_s: list[float] = []
        self._should_stop = threading.Event()
        self.failures = 0
        self.rate_per_s = 0.0

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._should_stop.set()
        self.join()

    def run(self) -> None:
        """Send requests until the block ends, and wait for their responses."""
        started_s, calls = time.perf_counter(), []
        with ThreadPoolExecutor(_MAX_CONCURRENT_REQUESTS) as pool:
            for number in itertools.count():
                calls.append(pool.submit(self._time_request, number, time.perf_counter()))
                next_s = started_s + len(calls) * self._period_s
                if self._should_stop.wait(next_s - time.perf_counter()):
                    break
            self.rate_per_s = len(calls) / (time.perf_counter() - started_s)
        self.failures = sum(not call.result() for call in calls)

    @property
    def count(self) -> int:
        """The number of requests."""
        return len(self._times_s)

    def compute_quantile_ms(self, quantile: float) -> float:
        """Return a quantile of the requests' times."""
        return sorted(self._times_s)[int(self.count * quantile)] * 1e3

    def _time_request(self, number: int, started_s: float) -> bool:
        """Send a request, and record its time; return whether it succeeded."""
        try:
            return self._send(number).status < 400
        except OSError:
            return False
        finally:
            self._times_s.append(time.perf_counter() - started_s)
