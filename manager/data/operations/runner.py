"""Take one operation through the phases of `core/machine.py`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

import structlog
from msgspec.structs import replace

from manager.data.operations.cleanups import finish_cleanups, try_cleanups
from manager.data.operations.core.machine import end_operation, stop_tasks, switch_claims
from manager.data.operations.core.members import (
    CLONE_TIMEOUT_S,
    compute_primary_timeout_s,
    end_fallback,
    explain_members,
)
from manager.data.operations.core.pulls import create_pull_tasks, explain_pulls
from manager.data.operations.core.tasks import (
    START_TIMEOUT_S,
    assess_start,
    explain_delayed_stop,
    explain_trials,
    list_running_tasks,
)
from manager.data.operations.driver import Cancelled, Driver, OperationRun
from manager.data.operations.stalls import watch_progress
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.volume_operation import VolumeOperation
from skep.api.errors import Conflict, SkepError, Unavailable
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.process.backoff import Backoff
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

RETRY_TIMEOUT_S: Final = 120.0
"""How long an operation waits for a node or a repository that it cannot reach."""
HELD_RETRY_TIMEOUT_S: Final = 20.0
"""The same while the tasks are stopped: a failure starts them again."""
_WAIT_TIMEOUT_S: Final = 3600.0
_CLONE_POLL_S: Final = 1.0
_TRIAL_TIMEOUT_S: Final = 30.0
_CLEANUP_TIMEOUT_S: Final = 10.0
_CANCEL_POLL_S: Final = 0.2
_BACKOFF: Final = Backoff(initial_s=0.25, max_s=5.0)


class Runner:
    """Runs an operation from its stored phase to its end, and then its cleanups."""

    def __init__(self, run: OperationRun, driver: Driver) -> None:
        self._run = run
        self._driver = driver

    async def run(self) -> None:
        """Run to the end. Errors: Unavailable if the store takes no writes."""
        # A new leader's view can lack the last phase that its predecessor has stored.
        await self._run.store.read_current()
        if self._run.operation.is_active:
            error = await self._run_phases()
            await self._run.update(lambda tx, operation: self._end(tx, operation, error))
            ended = self._run.operation
            log.info("volume.operation_ended", id=ended.id, kind=ended.kind, phase=ended.phase)
        await finish_cleanups(self._run)

    async def _run_phases(self) -> str:
        """Return the error that has ended the operation; "" if there is none."""
        try:
            await wait_first(
                self._wait_for_cancellation(), watch_progress(self._run), self._advance()
            )
        except SkepError as error:
            return error.message
        except Exception:
            log.exception("volume.operation_crashed", id=self._run.id)
            return "an internal error occurred: see the leader's log"
        return ""

    async def _advance(self) -> None:
        run = self._run
        while run.operation.phase is Phase.PREPARING:
            await self._retry(self._prepare)
        if run.operation.phase is Phase.STOPPING:
            await self._retry(self._wait_for_stop)
        if run.operation.phase is Phase.FINISHING:
            await self._retry(self._finish)
        await self._retry(self._wait_for_start)
        if run.operation.phase is not Phase.STARTING:  # it rolls back
            await self._advance()

    async def _prepare(self) -> None:
        run = self._run
        await run.wait_while(lambda v: explain_delayed_stop(v, run.operation), _WAIT_TIMEOUT_S)
        operation = run.operation
        if operation.claim_ids and operation.target_node_id and not operation.rollback_cause:
            await run.store.update(lambda tx: create_pull_tasks(tx, run.operation))
            await run.wait_while(lambda view: explain_pulls(view, run.operation), _WAIT_TIMEOUT_S)
        with suppress(Conflict):  # the node itself refuses data for which it has no room
            await run.wait_while(lambda view: explain_trials(view, operation), _TRIAL_TIMEOUT_S)
        await self._driver.prepare(run)
        await run.update(lambda tx, o: stop_tasks(tx, self._driver.on_stop(tx, o)))

    async def _wait_for_stop(self) -> None:
        def explain(view: View) -> str:
            tasks = list_running_tasks(view, self._run.operation)
            return f"stopping {', '.join(sorted({t.service_name for t in tasks}))}" if tasks else ""

        await self._run.wait_while(explain, _WAIT_TIMEOUT_S)
        await self._run.update(lambda _, operation: replace(operation, phase=Phase.FINISHING))

    async def _finish(self) -> None:
        await self._driver.finish(self._run)
        await self._run.update(lambda tx, o: switch_claims(tx, self._driver.on_switch(tx, o)))

    async def _wait_for_start(self) -> None:
        run = self._run
        await wait_first(try_cleanups(run), run.clock.sleep(_CLEANUP_TIMEOUT_S))
        try:
            await (self._wait_for_members() if run.operation.group else self._wait_for_replicas())
        except Conflict as error:
            change = partial(self._driver.on_failed_start, cause=error.message)
            if (await run.update(change)).phase is Phase.STARTING:
                raise

    async def _wait_for_replicas(self) -> None:
        run = self._run

        def explain(ignored_slots: Sequence[str], view: View) -> str:
            progress = assess_start(view, run.operation, run.store.now_ns(), ignored_slots)
            if progress.has_failed:
                raise Conflict(progress.reason)
            return progress.reason

        fallback = run.operation.restore and run.operation.restore.fallback
        # Only the replicas that have worked on the old data decide on a rollback.
        if fallback and fallback.broken_slots:
            await run.wait_while(partial(explain, fallback.broken_slots), START_TIMEOUT_S)
        await run.wait_while(partial(explain, ()), START_TIMEOUT_S)
        await self._driver.confirm_start(run)
        await run.wait_while(partial(explain, ()), START_TIMEOUT_S)

    async def _wait_for_members(self) -> None:
        run = self._run

        def explain(view: View, *, needs_standbys: bool = True) -> str:
            now_ns = run.store.now_ns()
            return explain_members(view, run.operation, now_ns, needs_standbys=needs_standbys)

        wait_while = partial(run.wait_while, interval_s=_CLONE_POLL_S)
        await wait_while(
            partial(explain, needs_standbys=False), compute_primary_timeout_s(run.operation)
        )
        await run.update(end_fallback)
        is_cloning = not run.operation.rollback_cause
        await wait_while(explain, CLONE_TIMEOUT_S if is_cloning else START_TIMEOUT_S)
        await self._driver.confirm_start(run)
        await wait_while(explain, START_TIMEOUT_S)

    async def _retry(self, work: Callable[[], Awaitable[None]]) -> None:
        """Repeat the work of the current phase while it is unavailable, and not for too long."""
        run, phase = self._run, self._run.operation.phase
        failures, first_failure_s = 0, 0.0
        while run.operation.phase is phase:
            started_s = run.clock.now_s()
            try:
                await work()
            except Unavailable as error:
                now_s = run.clock.now_s()
                # An attempt that has lasted this long has made progress, so the count starts again.
                if not failures or now_s - started_s > RETRY_TIMEOUT_S:
                    failures, first_failure_s = 0, now_s
                if now_s - first_failure_s >= _get_retry_timeout_s(run.operation):
                    raise
                failures += 1
                with suppress(Unavailable):
                    await run.report(f"{error.message}; trying again")
                await run.clock.sleep(_BACKOFF.delay_s(failures))
                await run.store.read_current()  # a write with an unknown outcome may have counted
            else:
                return

    async def _wait_for_cancellation(self) -> None:
        while not self._run.operation.is_cancelled:
            await self._run.clock.sleep(_CANCEL_POLL_S)
        raise Cancelled

    def _end(self, tx: Transaction, operation: VolumeOperation, error: str) -> VolumeOperation:
        if operation.phase is Phase.STARTING:
            result = self._driver.describe_result(self._run.view(), operation)
            message = f"{result}, but {error}" if error else result
        elif operation.is_irreversible:
            message = f"{error}; `skep volume ls` shows whether the data was replaced"
        else:
            message = error
        if cause := operation.rollback_cause:
            is_back = operation.phase is Phase.STARTING
            message = f"{cause}; {'' if is_back else 'the rollback has failed too: '}{message}"
        phase = Phase.FAILED if error or cause else Phase.COMPLETED
        ended = end_operation(tx, operation, phase, message)
        self._driver.on_end(tx, ended)
        return ended


def _get_retry_timeout_s(operation: VolumeOperation) -> float:
    if not operation.holds_claims:
        return RETRY_TIMEOUT_S
    return float("inf") if operation.is_irreversible else HELD_RETRY_TIMEOUT_S
