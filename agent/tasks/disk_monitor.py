"""Monitor the node's disk, so that managers assign no new tasks while it is full or failing."""

from __future__ import annotations

import asyncio

import structlog

from agent.executor.task_storage import TaskRecordStore
from agent.link.link import Link
from protos import calls
from protos.skep.v1.dispatcher_pb2 import PauseRequest
from skep.api.errors import SkepError
from skep.process.clock import Clock
from skep.process.notifier import Notifier

log = structlog.get_logger(__name__)

_CHECK_INTERVAL_S = 5.0


class DiskFailureMonitor:
    """Probes the disk after a task or write has failed, and then repeatedly until it recovers.

    `error_message` describes the disk error, and is "" while the disk works.
    """

    def __init__(self, records: TaskRecordStore, clock: Clock) -> None:
        self._records = records
        self._clock = clock
        self._check_requested = asyncio.Event()
        self._changed = Notifier()
        self.error_message = ""

    def request_check(self) -> None:
        """Request a check, after a failure that the disk may have caused."""
        self._check_requested.set()

    async def run(self) -> None:
        """Check the disk on request, until cancelled."""
        while True:
            await self._check_requested.wait()
            self._check_requested.clear()
            await self._check()
            while self.error_message:
                await self._clock.sleep(_CHECK_INTERVAL_S)
                await self._check()
            await self._clock.sleep(_CHECK_INTERVAL_S)

    async def pause_until_recovered(self, link: Link) -> None:
        """Wait for a disk failure, ask the managers to pause this node, and wait for recovery.

        A paused node keeps its tasks, but is assigned no new ones. This call returns when the disk
        has recovered, which restarts the session and makes the node ready again.

        Errors:  SkepError if the RPC fails.
        """
        await self._changed.wait_for(lambda: bool(self.error_message))
        await link.call(calls.PAUSE, PauseRequest(session_id=link.session_id, has_disk_fault=True))
        await self._changed.wait_for(lambda: not self.error_message)

    async def _check(self) -> None:
        previous_message = self.error_message
        try:
            await self._records.probe_disk()
        except SkepError as error:
            self.error_message = f"this node takes no new tasks: {error.message}"
        else:
            self.error_message = ""
        if self.error_message and not previous_message:
            log.error("disk.takes_no_tasks", reason=self.error_message)
        elif previous_message and not self.error_message:
            log.info("disk.takes_tasks_again")
        if self.error_message != previous_message:
            self._changed.notify()
