"""Run jobs on their cron schedules."""

from __future__ import annotations

from collections.abc import Callable

import structlog
from msgspec.structs import replace

from manager.loops.controller import NEVER, RETRY_S, isolate, run_controller
from manager.loops.delay_queue import DelayQueue
from manager.orchestrator.core.cron_schedule import (
    CronSchedule,
    apply_overlap_policy,
    compute_due_ns,
    parse_schedule,
)
from manager.orchestrator.core.job_overlap import has_active_run
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import SERVICES, TASKS
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.service import Service
from manager.state.replicated_store import ReplicatedStore
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.services import OverlapPolicy
from skep.api.reasons.updates import UpdateReason, parse_update_message
from skep.api.types.services import UpdateState, UpdateStatus
from skep.process.clock import Clock
from skep.process.times import SECOND_NS, to_api_time

log = structlog.get_logger(__name__)

# Cap the wait, because schedules follow the wall clock, which may jump while the loop sleeps.
_MAX_WAIT_S = 60.0
_STOPPED_PREFIX = "schedule stopped: "


class CronJobLoop:
    """Starts the runs of cron jobs. `now_ns` returns the wall-clock time."""

    def __init__(self, store: ReplicatedStore, clock: Clock, now_ns: Callable[[], int]) -> None:
        self._store = store
        self._clock = clock
        self._now_ns = now_ns
        self._schedules: dict[str, CronSchedule] = {}
        self._queue = DelayQueue()
        self._pending_error_updates: set[str] = set()

    async def run(self) -> None:
        """Start jobs as they become due, until cancelled."""
        await run_controller(
            self, self._store, self._clock, WatchFilter(SERVICES), WatchFilter(TASKS)
        )

    def resync(self, view: View) -> None:
        """Read all schedules."""
        self._schedules = {}
        for service in view.services:
            self._update_schedule(service)

    def on_event(self, event: StoreEvent) -> None:
        """Reload the schedule of a changed service.

        A task event requeues its job, since a run may be waiting for the previous run to end.
        """
        if isinstance(event.object, Service):
            self._update_schedule(event.object)
        elif event.object.service_id in self._schedules:
            self._queue.add(event.object.service_id)

    def _update_schedule(self, service: Service) -> None:
        schedule, error_message = _parse_schedule(service)
        if error_message != _get_reported_error(service):
            self._pending_error_updates.add(service.id)
            if error_message:
                log.warning("schedule.stopped", service_id=service.id, reason=error_message)
        if schedule is None:
            self._schedules.pop(service.id, None)
        else:
            self._schedules[service.id] = schedule
            self._queue.add(service.id)

    async def reconcile(self) -> float:
        """Start the runs that are due; return the seconds until the next one."""
        while self._pending_error_updates:
            service_id = self._pending_error_updates.pop()
            with isolate("service", service_id):
                await self._store.update(_build_error_status_change(service_id))
        for service_id in self._queue.pop_due(self._clock.now_s()):
            wait_s = RETRY_S
            with isolate("service", service_id):
                wait_s = await self._run_if_due(service_id, self._now_ns())
            if service_id in self._schedules:
                self._queue.add(service_id, self._clock.now_s() + min(wait_s, _MAX_WAIT_S))
        return self._queue.delay_s(self._clock.now_s())

    async def _run_if_due(self, service_id: str, now_ns: int) -> float:
        """Start or skip a due run and return 0, or return the seconds until the next run."""
        service = self._store.view().services.get(service_id)
        schedule = self._schedules.get(service_id)
        if service is None or service.job is None or schedule is None:
            return NEVER
        next_ns = compute_due_ns(schedule, service.job, now_ns)
        if next_ns > now_ns:
            return (next_ns - now_ns) / SECOND_NS
        if schedule.overlap is OverlapPolicy.WAIT and has_active_run(self._store.view(), service):
            return NEVER  # skip the transaction, which would read all tasks at each task event
        if next_ns and await self._store.update(_build_start_run_change(service_id, schedule)):
            return 0.0
        return NEVER


def _parse_schedule(service: Service) -> tuple[CronSchedule | None, str]:
    """Return (schedule, error message) for a service; the schedule is None if absent or invalid.

    A stored schedule can be invalid: an older release did not validate it, and another manager may
    have a newer time zone database.
    """
    if service.is_removed or service.job is None:
        return None, ""
    try:
        return parse_schedule(service.spec), ""
    except InvalidSpec as error:
        return None, _STOPPED_PREFIX + error.reason


def _get_reported_error(service: Service) -> str:
    message = "" if service.update_status is None else service.update_status.Message
    return message if UpdateReason.SCHEDULE_STOPPED in parse_update_message(message) else ""


def _build_error_status_change(service_id: str) -> Callable[[Transaction], None]:
    """Return a change that sets or clears the schedule's error in the job's update status."""

    def change(tx: Transaction) -> None:
        service = tx.services.get(service_id)
        if service is None:
            return
        _, error_message = _parse_schedule(service)
        if error_message == _get_reported_error(service):
            return
        status = UpdateStatus(
            State=UpdateState.PAUSED.value, StartedAt=to_api_time(tx.now_ns), Message=error_message
        )
        tx.services.update(replace(service, update_status=status if error_message else None))

    return change


def _build_start_run_change(
    service_id: str, schedule: CronSchedule
) -> Callable[[Transaction], bool]:
    """Return a change that starts a run or skips it, and returns whether it did either."""

    def change(tx: Transaction) -> bool:
        service = tx.services.get(service_id)
        if service is None or service.job is None:
            return False
        run = service.job
        is_running = has_active_run(tx, service)
        new_run = apply_overlap_policy(schedule, run, is_running=is_running, now_ns=tx.now_ns)
        if new_run == run:
            return False
        tx.services.update(replace(service, job=new_run))
        return True

    return change
