"""Detect a hung disk under the Raft log, and give up leadership while it hangs.

Heartbeats need no disk, so the followers would never replace such a leader on their own.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable
from typing import Final, Never

import structlog

from manager.raft.membership import MembershipManager
from manager.raft.storage.interface import RaftStorage
from skep.api.errors import Unavailable
from skep.process.clock import Clock
from skep.process.disk_probe import PROBE_INTERVAL_S, PROBE_TIMEOUT_S

log = structlog.get_logger(__name__)

_TRANSFER_RETRY_S: Final = 0.2


class DiskWatchdog:
    """Counts the time since the last completed write, and probes the disk of an idle log.

    It counts Raft's ticks, so a stall of this process is not charged to the disk.
    on_change:  is told whether the disk hangs.
    """

    def __init__(
        self, storage: RaftStorage, clock: Clock, on_change: Callable[[bool], None]
    ) -> None:
        self._storage = storage
        self._clock = clock
        self._on_change = on_change
        self._silence_s = 0.0
        self._probe_due = asyncio.Event()
        self._hung = asyncio.Event()

    @property
    def is_hung(self) -> bool:
        """Whether a write has missed its deadline, and none has completed since."""
        return self._hung.is_set()

    def tick(self, tick_s: float) -> None:
        """Advance the time by one tick."""
        self._silence_s += tick_s
        if self._silence_s >= PROBE_INTERVAL_S:
            self._probe_due.set()
        if self._silence_s >= PROBE_INTERVAL_S + PROBE_TIMEOUT_S and not self.is_hung:
            log.error("raft.disk_hung")
            self._hung.set()
            self._on_change(self.is_hung)

    def record_write(self) -> None:
        """Record that a write has reached the disk."""
        self._silence_s = 0.0
        self._probe_due.clear()
        if self.is_hung:
            log.info("raft.disk_recovered")
            self._hung.clear()
            self._on_change(self.is_hung)

    async def run_probes(self) -> Never:
        """Probe the disk whenever the log is idle. Errors: LogFailed."""
        while True:
            await self._probe_due.wait()
            await self._storage.probe_disk()
            self.record_write()

    async def run_transfers(self, membership: MembershipManager) -> None:
        """While the disk hangs, offer leadership to each voter in turn, since theirs may hang too.

        A leader stays if the others cannot elect a successor, since it still serves reads.
        """
        while await self._hung.wait():
            for rank in itertools.takewhile(lambda _: self.is_hung, itertools.count()):
                if membership.is_replaceable_leader():
                    try:
                        await membership.transfer_leadership(rank)
                    except Unavailable as error:
                        log.debug("raft.transfer_later", reason=error.message)
                await self._clock.sleep(_TRANSFER_RETRY_S)
