"""Run jobs on their cron schedules."""

from __future__ import annotations

from collections.abc import Callable

import structlog
from msgspec.structs import replace

from api.cluster_errors import InvalidSpec
from api.types.services import UpdateState, UpdateStatus
from api.types.tasks import TaskState
from manager.core.cron_schedule import CronSchedule, due_ns, next_run, schedule_of
from manager.core.objects.service import Service
from manager.core.store.apply import StoreEvent
from manager.core.store.query import View
from manager.core.store.tables import SERVICES, TASKS
from manager.core.store.transaction import Transaction
from manager.core.store.watch import WatchFilter
from manager.loops.controller import NEVER, run_controller
from manager.loops.isolation import RETRY_S, isolate
from manager.store.replicated_store import ReplicatedStore
from process.clock import Clock
from process.times import to_api_time

log = structlog.get_logger(__name__)

_NS = 1e9
_STOPPED = "schedule stopped: "


class CronJobLoop:
    """Starts the runs of cron jobs. `now_ns` returns the wall-clock time."""

    def __init__(self, store: ReplicatedStore, clock: Clock, now_ns: Callable[[], int]) -> None:
        self._store = store
        self._clock = clock
        self._now_ns = now_ns
        self._schedules: dict[str, CronSchedule] = {}
        self._to_report: set[str] = set()

    async def run(self) -> None:
        """Start runs until cancelled."""
        await run_controller(
            self, self._store, self._clock, WatchFilter(SERVICES), WatchFilter(TASKS)
        )

    def resync(self, view: View) -> None:
        """Read all schedules."""
        self._schedules = {}
        for service in view.services:
            self._update_schedule(service)

    def on_event(self, event: StoreEvent) -> None:
        """Update a changed service; a run may wait for the end of a task."""
        if isinstance(event.object, Service):
            self._update_schedule(event.object)

    def _update_schedule(self, service: Service) -> None:
        schedule, problem = _parse_schedule(service)
        if problem != _reported_problem(service):
            self._to_report.add(service.id)
            if problem:
                log.warning("schedule.stopped", service_id=service.id, reason=problem)
        if schedule is None:
            self._schedules.pop(service.id, None)
        else:
            self._schedules[service.id] = schedule

    async def reconcile(self) -> float:
        """Start the runs that are due; return the seconds until the next one."""
        while self._to_report:
            service_id = self._to_report.pop()
            with isolate("service", service_id):
                await self._store.update(_report_change(service_id))
        delay_s, now_ns = NEVER, self._now_ns()
        for service_id, schedule in [*self._schedules.items()]:
            wait_s = RETRY_S
            with isolate("service", service_id):
                wait_s = await self._run_if_due(service_id, schedule, now_ns)
            if not wait_s:
                return 0.0
            delay_s = min(delay_s, wait_s)
        return delay_s

    async def _run_if_due(self, service_id: str, schedule: CronSchedule, now_ns: int) -> float:
        """Return the seconds until a job's next run; 0 if this call started or skipped one."""
        service = self._store.view().services.get(service_id)
        if service is None or service.job is None:
            return NEVER
        next_ns = due_ns(schedule, service.job, now_ns)
        if next_ns > now_ns:
            return (next_ns - now_ns) / _NS
        if next_ns and await self._store.update(_start_run_change(service_id, schedule)):
            return 0.0
        return NEVER


def _parse_schedule(service: Service) -> tuple[CronSchedule | None, str]:
    """Return a job's cron schedule, or why this manager cannot read it.

    An older release may have stored any text, and another manager may know more time zones.
    """
    if service.is_removed or service.job is None:
        return None, ""
    try:
        return schedule_of(service.spec), ""
    except InvalidSpec as error:
        return None, _STOPPED + error.reason


def _reported_problem(service: Service) -> str:
    message = "" if service.update_status is None else service.update_status.Message
    return message if message.startswith(_STOPPED) else ""


def _report_change(service_id: str) -> Callable[[Transaction], None]:
    """Return a change that shows a schedule's problem in the job's status, or clears it."""

    def change(tx: Transaction) -> None:
        service = tx.services.get(service_id)
        if service is None or (problem := _parse_schedule(service)[1]) == _reported_problem(
            service
        ):
            return
        status = UpdateStatus(
            State=UpdateState.PAUSED.value, StartedAt=to_api_time(tx.now_ns), Message=problem
        )
        tx.services.update(replace(service, update_status=status if problem else None))

    return change


def _start_run_change(service_id: str, schedule: CronSchedule) -> Callable[[Transaction], bool]:
    """Return a change that starts a run or skips it, and returns whether it did either."""

    def change(tx: Transaction) -> bool:
        service = tx.services.get(service_id)
        if service is None or service.job is None:
            return False
        run = service.job
        is_going = any(
            task.job_iteration == run.iteration and task.status.State <= TaskState.RUNNING
            for task in tx.tasks.by(service=service_id)
        )
        after = next_run(schedule, run, is_running=is_going, now_ns=tx.now_ns)
        if after == run:
            return False
        tx.services.update(replace(service, job=after))
        return True

    return change
