"""Probe the node's disks, so that it gets no new tasks while one is full, fails or hangs."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, Never

import structlog

from agent.executor.task_storage import TaskRecordStore
from agent.link.link import Link
from protos import calls
from protos.skep.v1.dispatcher_pb2 import PauseRequest
from skep.api.behavior_changes.v0_5 import SLOW_DISKS
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import NoSpaceLeft, SkepError, Unavailable
from skep.api.types.monitoring.node_health import DISK_FAILED, DISK_HUNG, NodeProblem
from skep.process.clock import Clock, wait_for_poll
from skep.process.disk_probe import PROBE_INTERVAL_S, PROBE_TIMEOUT_S
from skep.process.notifier import Notifier
from skep.process.tasks import race, wait_first

log = structlog.get_logger(__name__)

_STEP_S: Final = 0.5
_OVERDUE_S: Final = 5.0
_ADVICE: Final = "see `dmesg` there, and check the device"


class DiskFailureMonitor:
    """Probes the disks regularly. A probe needs free space after a failure, or if none is left.

    `error_message` describes the fault, and is "" while the disks work.
    """

    def __init__(
        self, records: TaskRecordStore, clock: Clock, get_level: Callable[[], CompatibilityLevel]
    ) -> None:
        self._get_level = get_level
        self._records = records
        self._clock = clock
        self._check_requested = asyncio.Event()
        self._changed = Notifier()
        self._problems: list[NodeProblem] = []
        self._waited_s = 0.0
        self.error_message = ""

    def list_problems(self) -> list[NodeProblem]:
        """Return an error for a dead or hung disk. `DiskSpaceMonitor` reports a full one."""
        return self._problems

    def is_overdue(self) -> bool:
        """Return whether a probe takes so long that the disk's state is unknown."""
        return self._waited_s >= _OVERDUE_S and not self._problems

    def request_check(self) -> None:
        """Request a probe that needs space, after a failure that the disk may have caused."""
        self._check_requested.set()

    async def run(self) -> Never:
        """Probe the disks until cancelled."""
        while True:
            needs_space = self._check_requested.is_set()
            self._check_requested.clear()
            await self._check(needs_space=needs_space)
            if needs_space:  # a crash loop must not cause a stream of large writes
                await self._clock.sleep(PROBE_INTERVAL_S)
            else:
                next_poll = wait_for_poll(self._clock, PROBE_INTERVAL_S)
                await wait_first(next_poll, self._check_requested.wait())

    async def pause_until_recovered(self, link: Link) -> None:
        """Wait for a disk fault, announce it to the leader, and wait for recovery.

        The node keeps its running tasks, but is assigned no new ones. This call returns when the
        disk has recovered, which restarts the session and makes the node ready again.

        Errors:  SkepError if the leader refuses the call.
        """
        await self._changed.wait_for(lambda: bool(self.error_message))
        request = PauseRequest(session_id=link.session_id, has_disk_fault=True)
        while self.error_message:
            try:
                await link.call(calls.PAUSE, request)
            except Unavailable:
                # The leader may use the same disk. Keep the session, which carries the report.
                await self._clock.sleep(PROBE_INTERVAL_S)
            else:
                await self._changed.wait_for(lambda: not self.error_message)

    async def _check(self, *, needs_space: bool) -> None:
        """Run one probe. A fault ends only with a probe that succeeds before its deadline."""
        write = self._records.probe_disk(needs_space=needs_space)
        try:
            async with race(write, self._wait_for_deadline()) as (probe, _):
                if is_late := not probe.done():
                    cause = f"a write has taken over {PROBE_TIMEOUT_S:g} s"
                    self._report(DISK_HUNG, f"does not answer ({cause})")
                await probe
        except NoSpaceLeft as error:
            self._set_fault(error.message, [])
            self.request_check()
        except SkepError as error:
            self._report(DISK_FAILED, f"fails ({error.message})")
            self.request_check()
        else:
            if not is_late:
                self._set_fault("", [])
        finally:
            self._waited_s = 0.0

    async def _wait_for_deadline(self) -> None:
        """Sleep in short steps, so that a stall of this process is not charged to the disk."""
        while self._waited_s < PROBE_TIMEOUT_S:
            await self._clock.sleep(_STEP_S)
            self._waited_s += _STEP_S

    def _report(self, reason: str, state: str) -> None:
        fault = f"the disk of {self._records.probed_directory} {state}"
        if reason == DISK_HUNG and SLOW_DISKS.is_disabled_at(self._get_level()):
            self._problems = [NodeProblem(reason=reason, message=f"{fault}: {_ADVICE}")]
            return
        message = f"{fault}, so the node takes no new tasks: {_ADVICE}"
        self._set_fault(fault, [NodeProblem(reason=reason, message=message)])

    def _set_fault(self, fault: str, problems: list[NodeProblem]) -> None:
        message = fault and f"this node takes no new tasks: {fault}"
        if message and not self.error_message:
            log.error("disk.takes_no_tasks", reason=message)
        elif self.error_message and not message:
            log.info("disk.takes_tasks_again")
        self.error_message, self._problems = message, problems
        self._changed.notify()
