"""Linearizable reads: many readers share one ReadIndex round."""

from __future__ import annotations

import asyncio
import heapq
import itertools
from collections.abc import Callable, Iterable
from contextlib import suppress

from manager.raft.core.errors import ProposalDropped
from manager.raft.core.ready import ReadState
from manager.raft.storage.interface import DiskHung
from skep.api.errors import Overloaded
from skep.api.swarm_errors import NoLeader

_Waiter = asyncio.Future[None]

# How many timeout periods a reader waits while a leader exists and is merely slow.
_MAX_TIMEOUTS = 7
# After the first timeout, how many times per period a reader checks that a leader still exists.
_CHECKS_PER_TIMEOUT = 6


class ReadBarriers:
    """Blocks readers until their read index is confirmed by the leader and applied locally.

    A reader joins the next round, never the round in flight, whose index may have been
    determined before the read started. A response confirms the readers of its round and of all
    earlier rounds, so reads complete even if each response takes longer than `retry_s`.
    """

    def __init__(
        self,
        request_read_index: Callable[[bytes], None],
        *,
        prefix: bytes,
        retry_s: float,
        timeout_s: float,
        has_leader: Callable[[], bool] = lambda: False,
    ) -> None:
        """Create the barriers.

        request_read_index:  raises ProposalDropped without a leader.
        prefix:  distinguishes this process's requests from those of an earlier process, whose
                 responses may still arrive.
        """
        self._has_leader = has_leader
        self._prefix = prefix
        self._request_read_index = request_read_index
        self._retry_s = retry_s
        self._timeout_s = timeout_s
        self.extension_s = 0.0
        """Extra time, on top of `timeout_s`, that a reader waits for a leader."""
        self._sequence = itertools.count(1)
        self._queued: list[_Waiter] = []
        # Pairs of the first round that a reader joined, and the reader's future.
        self._in_flight: list[tuple[int, _Waiter]] = []
        self._last_request_s = 0.0
        # A heap of (read index, tie-breaker, waiters).
        self._confirmed: list[tuple[int, int, list[_Waiter]]] = []
        self._applied_index = 0

    async def wait(self, now_s: float) -> None:
        """Return when everything committed before the call is applied here.

        Errors:  NoLeader; DiskHung; Overloaded if a leader exists, but the read still times out.
        """
        loop = asyncio.get_running_loop()
        waiter: _Waiter = loop.create_future()
        self._queued.append(waiter)
        if not self._in_flight:
            self._start_round(now_s)
        if waiter.done():
            return
        timer: asyncio.TimerHandle

        def check(checks_left: int) -> None:
            nonlocal timer
            if waiter.done():
                return
            if not self._has_leader():
                waiter.set_exception(NoLeader())
            elif not checks_left:
                waiter.set_exception(Overloaded("a read was not confirmed in time", 5))
            else:
                delay_s = self._timeout_s / _CHECKS_PER_TIMEOUT
                timer = loop.call_later(delay_s, check, checks_left - 1)

        # Time out with a plain timer, which costs a third as much as `asyncio.wait`.
        checks = (_MAX_TIMEOUTS - 1) * _CHECKS_PER_TIMEOUT
        timer = loop.call_later(self._timeout_s + self.extension_s, check, checks)
        try:
            await waiter
        finally:
            timer.cancel()

    async def wait_applied(self, index: int) -> None:
        """Return when an entry that is known to be committed is applied here."""
        while self._applied_index < index:
            waiter: _Waiter = asyncio.get_running_loop().create_future()
            heapq.heappush(self._confirmed, (index, next(self._sequence), [waiter]))
            with suppress(DiskHung):
                await waiter

    def fail_unapplied_reads(self) -> None:
        """Fail the reads that wait for entries, which cannot be applied while the disk hangs."""
        while self._confirmed:
            _, _, waiters = self._confirmed.pop()
            for waiter in waiters:
                if not waiter.done():
                    waiter.set_exception(DiskHung())

    def on_read_states(self, states: Iterable[ReadState], now_s: float) -> None:
        """Handle read indexes that consensus has confirmed."""
        for state in states:
            if state.context.startswith(self._prefix):
                self._confirm(int.from_bytes(state.context.removeprefix(self._prefix)), state.index)
        if self._queued and not self._in_flight:
            self._start_round(now_s)

    def on_applied(self, index: int) -> None:
        """Wake the readers whose read index has been applied."""
        self._applied_index = index
        if self._confirmed:
            self._release_readers()

    def tick(self, now_s: float) -> None:
        """Retry unanswered requests: the leader may have changed."""
        if (self._in_flight or self._queued) and now_s - self._last_request_s >= self._retry_s:
            self._start_round(now_s)

    def _start_round(self, now_s: float) -> None:
        """Request one read index for all waiting readers."""
        number = next(self._sequence)
        earlier = [(first, waiter) for first, waiter in self._in_flight if not waiter.done()]
        joining = [waiter for waiter in self._queued if not waiter.done()]
        self._in_flight, self._queued = earlier + [(number, waiter) for waiter in joining], []
        self._last_request_s = now_s
        if not self._in_flight:
            return
        try:
            self._request_read_index(self._prefix + number.to_bytes(8))
        except ProposalDropped:
            # There is no leader: requeue the readers, and let `tick` retry.
            self._queued, self._in_flight = [waiter for _, waiter in self._in_flight], []

    def _confirm(self, number: int, index: int) -> None:
        if waiters := [waiter for first, waiter in self._in_flight if first <= number]:
            del self._in_flight[: len(waiters)]
            heapq.heappush(self._confirmed, (index, next(self._sequence), waiters))
            self._release_readers()

    def _release_readers(self) -> None:
        while self._confirmed and self._confirmed[0][0] <= self._applied_index:
            _, _, waiters = heapq.heappop(self._confirmed)
            for waiter in waiters:
                if not waiter.done():
                    waiter.set_result(None)
