"""A bounded queue that admits work in order, and only as fast as the event loop keeps up."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

from manager.overload.core.cluster_size import RetryHints
from skep.api.errors import Overloaded
from skep.process.clock import Clock
from skep.process.time_slice import TimeSlice


@dataclass(frozen=True, slots=True, kw_only=True)
class QueueLimits:
    """Limits on active callers, waiting callers and waiting time."""

    max_active: int
    max_waiting: int
    max_wait_s: float


class AdmissionQueue:
    """`async with queue:` waits for admission. Errors: Overloaded, before the block runs.

    A concurrency limit alone would not protect the event loop, since work that never awaits runs
    serially. The queue therefore also limits admissions to one time slice per event loop iteration.
    """

    def __init__(self, name: str, limits: QueueLimits, clock: Clock) -> None:
        self.name = name
        self.refusal_count = 0
        self._limits = limits
        self._clock = clock
        self._slots = asyncio.Semaphore(limits.max_active)
        self._hints = RetryHints()
        # When each waiting caller arrived, oldest first.
        self._arrivals_s: dict[object, float] = {}
        self._time_slice = TimeSlice()
        self._is_slice_requested = False
        self._is_slice_stale = True  # the slice began in an earlier event loop iteration

    @property
    def waiting_count(self) -> int:
        """The number of waiting callers."""
        return len(self._arrivals_s)

    @property
    def wait_s(self) -> float:
        """How long the first caller in the queue has waited; 0 if the queue is empty."""
        now_s = self._clock.now_s()
        return now_s - next(iter(self._arrivals_s.values()), now_s)

    def refuse(self) -> Overloaded:
        """Count a rejection, and return the error to raise."""
        self.refusal_count += 1
        return Overloaded(
            f"too many {self.name}", self._hints.reserve_retry_delay_s(self._clock.now_s())
        )

    def can_admit_now(self) -> bool:
        """Return whether the queue is empty and the current time slice has not run out."""
        if self._arrivals_s:
            return False
        if self._is_slice_stale:
            self._start_slice()
        return not self._time_slice.is_over()

    async def enter(self, max_wait_s: float | None = None) -> None:
        """Wait for admission. The caller must call `leave` afterwards. Errors: Overloaded.

        max_wait_s:  overrides the queue's timeout for this caller.
        """
        if self.can_admit_now() and not self._slots.locked():
            await self._slots.acquire()
        else:
            await self._wait_in_queue(max_wait_s or self._limits.max_wait_s)

    def leave(self) -> None:
        """Release the caller's slot."""
        self._slots.release()

    async def __aenter__(self) -> None:
        await self.enter()

    async def __aexit__(self, *_: object) -> None:
        self.leave()

    async def _wait_in_queue(self, max_wait_s: float) -> None:
        if self.waiting_count >= self._limits.max_waiting:
            raise self.refuse()
        ticket = object()
        self._arrivals_s[ticket] = arrived_s = self._clock.now_s()
        try:
            async with asyncio.timeout(max_wait_s):
                await self._acquire_in_slice()
        except TimeoutError:
            raise self.refuse() from None
        finally:
            del self._arrivals_s[ticket]
        self._hints.record_admission(arrived_s, self._clock.now_s())

    async def _acquire_in_slice(self) -> None:
        await self._slots.acquire()
        try:
            while self._time_slice.is_over():
                if not self._is_slice_requested:
                    # The callback runs just before the callers that yield below are resumed.
                    self._is_slice_requested = True
                    asyncio.get_running_loop().call_soon(self._start_slice)
                await asyncio.sleep(0)
        except BaseException:
            self._slots.release()
            raise

    def _start_slice(self) -> None:
        self._time_slice.restart()
        self._is_slice_requested = self._is_slice_stale = False
        asyncio.get_running_loop().call_soon(self._mark_slice_stale)

    def _mark_slice_stale(self) -> None:
        self._is_slice_stale = True
