"""Split long work into time slices, between which the event loop serves heartbeats and Raft.

A client's write needs about twenty iterations of the event loop. If each of them ran a slice of
every busy task, the write would wait for a hundred slices. So the tasks take turns, and a few
iterations pass between two slices.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import islice
from typing import TypeVar

_SLICE_DURATION_S = 0.01
# Number of event loop iterations between slices. Idle iterations take only microseconds.
_GAP_ITERATIONS = 8
# After waiting this long, a task runs out of turn, so that slow loop iterations cannot starve it.
_MAX_WAIT_S = 0.03

T = TypeVar("T")

# A few milliseconds of work.
_BATCH_SIZE = 250


class TimeSlice:
    """Limits how long a computation blocks the event loop.

    A slice is measured in elapsed time, so a slow or throttled process does less work in each.
    """

    def __init__(
        self, length_s: float = _SLICE_DURATION_S, now_s: Callable[[], float] | None = None
    ) -> None:
        self._length_s = length_s
        self._now_s = now_s or time.monotonic
        self._end_s = self._now_s() + length_s

    def is_over(self) -> bool:
        """Return whether the work should stop, and continue in a later iteration of the loop."""
        return self._now_s() >= self._end_s

    async def yield_if_over(self) -> None:
        """If the slice is over, wait for the caller's turn, and start the next slice."""
        if self.is_over():
            await wait_for_turn()
            self.restart()

    def restart(self) -> None:
        """Start the next slice."""
        self._end_s = self._now_s() + self._length_s


async def wait_for_turn() -> None:
    """Wait until earlier callers have had their slices, and other callbacks have run."""
    tickets, ticket = _get_tickets(asyncio.get_running_loop()), object()
    max_wait, iterations_left = TimeSlice(_MAX_WAIT_S), _GAP_ITERATIONS
    tickets.append(ticket)
    try:
        while iterations_left:
            await asyncio.sleep(0)
            if max_wait.is_over():
                return
            if tickets[0] is ticket:
                iterations_left -= 1
    finally:
        tickets.remove(ticket)


@lru_cache(maxsize=1)
def _get_tickets(_loop: asyncio.AbstractEventLoop) -> deque[object]:
    return deque()


def split_into_batches(items: Sequence[T], size: int) -> Iterator[Sequence[T]]:
    """Yield the items in batches of this size; the last one may be shorter."""
    for start in range(0, len(items), size):
        yield items[start : start + size]


async def iter_batches(items: Iterable[T], size: int = _BATCH_SIZE) -> AsyncIterator[list[T]]:
    """Yield the items in batches, and let other tasks run after each."""
    iterator = iter(items)
    while batch := list(islice(iterator, size)):
        yield batch
        await (wait_for_turn() if len(batch) == size else asyncio.sleep(0))
