"""Monitor the node's disk, so that managers assign no new tasks while it is full or failing."""

from __future__ import annotations

import asyncio

import structlog

from agent.ports.dispatcher import DispatcherClient
from agent.ports.task_records import TaskRecordStore
from api.errors import SkepError
from process.clock import Clock
from process.notifier import Notifier

log = structlog.get_logger(__name__)

_CHECK_INTERVAL_S = 5.0
_PAUSE_TIMEOUT_S = 3.0


class DiskMonitor:
    """Probes the disk after a task or write has failed, and then repeatedly until it recovers.

    `problem` describes the disk error, and is "" while the disk works.
    """

    def __init__(self, records: TaskRecordStore, clock: Clock) -> None:
        self._records = records
        self._clock = clock
        self._requested = asyncio.Event()
        self._changed = Notifier()
        self.problem = ""

    def request_check(self) -> None:
        """Request a check, after a failure that the disk may have caused."""
        self._requested.set()

    async def run(self) -> None:
        """Check the disk on request, until cancelled."""
        while True:
            await self._requested.wait()
            self._requested.clear()
            await self._check()
            while self.problem:
                await self._clock.sleep(_CHECK_INTERVAL_S)
                await self._check()
            await self._clock.sleep(_CHECK_INTERVAL_S)

    async def pause_while_broken(self, dispatcher: DispatcherClient, session_id: str) -> None:
        """Wait for a disk failure, and then ask the managers to pause this node.

        A paused node keeps its tasks, but is assigned no new ones. This call returns when the disk
        has recovered, which restarts the session and makes the node ready again.

        Errors:  SkepError if the RPC fails.
        """
        await self._changed.wait_for(lambda: bool(self.problem))
        await dispatcher.pause(session_id, _PAUSE_TIMEOUT_S)
        await self._changed.wait_for(lambda: not self.problem)

    async def _check(self) -> None:
        previous_problem = self.problem
        try:
            await self._records.probe_disk()
        except SkepError as error:
            self.problem = f"this node takes no new tasks: {error.message}"
        else:
            self.problem = ""
        if self.problem and not previous_problem:
            log.error("disk.takes_no_tasks", reason=self.problem)
        elif previous_problem and not self.problem:
            log.info("disk.takes_tasks_again")
        if self.problem != previous_problem:
            self._changed.notify()
