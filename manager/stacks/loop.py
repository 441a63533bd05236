"""Advance deploys and watch periods, and expire the record of a first deploy that has failed."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

import structlog

from manager.loops.controller import RETRY_S, isolate, run_controller
from manager.loops.delay_queue import DelayQueue
from manager.reporting.traffic_verdicts import TrafficVerdicts
from manager.stacks.deploy import advance_deploy
from manager.stacks.machine import advance
from manager.stacks.progress.failed_tasks import is_failure, select_failed_tasks
from manager.stacks.steps.table import assess_deploy, find_work, list_step_failures
from manager.stacks.task_output import read_failed_tasks
from manager.stacks.watcher import CHECK_INTERVAL_NS, ReleaseWatcher
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import NODES, SERVICES, STACK_REVISIONS, TASKS, VOLUME_OPERATIONS
from manager.state.core.watch import WatchFilter
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.objects.task import Task
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.stacks import delete_history_if_empty, find_latest, list_services
from manager.state.replicated_store import ReplicatedStore
from manager.tunnel.tunnels import OpenStream
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.process.clock import Clock
from skep.process.time_slice import TimeSlice
from skep.process.times import HOUR_NS, SECOND_NS

log = structlog.get_logger(__name__)

EMPTY_STACK_RETENTION_NS: Final = HOUR_NS
"""How long the result of a failed first deploy stays readable."""


class StackLoop:
    """Drives each deploy's state machine. `now_ns` returns the wall-clock time."""

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        now_ns: Callable[[], int],
        open_stream: OpenStream,
        verdicts: TrafficVerdicts,
    ) -> None:
        self._watcher = ReleaseWatcher(store, clock, now_ns, open_stream, verdicts)
        self._open_stream = open_stream
        self._store = store
        self._clock = clock
        self._now_ns = now_ns
        self._queue = DelayQueue()
        self._active_stacks: set[str] = set()

    async def run(self) -> None:
        """Advance deploys until cancelled."""
        tables = STACK_REVISIONS, SERVICES, TASKS, NODES, VOLUME_OPERATIONS
        await run_controller(self, self._store, self._clock, *(WatchFilter(t) for t in tables))

    def resync(self, view: View) -> None:
        """Enqueue all stacks that have revisions."""
        self._queue, self._active_stacks = DelayQueue(), set()
        for revision in view.stack_revisions:
            self._queue.add(revision.stack)
        for claim in view.claims.by(copy="unready"):
            self._queue.add(claim.owner)
        for stack in view.list_keys(TASKS, "pull"):
            self._queue.add(stack)

    def on_event(self, event: StoreEvent) -> None:
        """Enqueue the deploys that a change may affect."""
        match event.object:
            case StackRevision(stack=stack):
                self._queue.add(stack)
            case Task(service_labels=labels):
                if self._active_stacks and labels.get(NAMESPACE_LABEL) in self._active_stacks:
                    self._queue.add(labels[NAMESPACE_LABEL])
            case VolumeOperation(owner=stack, origin=origin) if origin:
                self._queue.add(stack)
            case Node() | Service() | VolumeOperation():
                for stack in self._active_stacks:
                    self._queue.add(stack)

    async def reconcile(self) -> float:
        """Reconcile the stacks that are due."""
        time_slice = TimeSlice(now_s=self._clock.now_s)
        for stack in self._queue.pop_due(self._clock.now_s()):
            await time_slice.yield_if_over()
            with isolate("stack", stack, self._retry):
                await self._reconcile_stack(stack)
        return self._queue.delay_s(self._clock.now_s())

    async def _reconcile_stack(self, stack: str) -> None:
        view, now_ns, started_s = self._store.view(), self._now_ns(), self._clock.now_s()
        # Such work also follows a deploy that was aborted, or a stack that was removed.
        if do_work := find_work(view, stack):
            await self._store.update(lambda tx: do_work(tx, stack))
            self._queue.add(stack)
            return
        revision = find_latest(view, stack)
        if revision is None or revision.state.is_final:
            self._active_stacks.discard(stack)
            if revision is not None:
                await self._reconcile_ended(view, revision, now_ns)
            return
        self._active_stacks.add(stack)
        if revision.watch_ns and revision.watch is None:
            await self._watcher.record_earlier_errors(revision)
        services = assess_deploy(view, revision, now_ns)
        advanced, due_ns = advance(revision, services, now_ns)
        self._queue.cool_down(stack, started_s, self._clock.now_s())
        if due_ns:
            self._wake_in(stack, due_ns - now_ns)
        if advanced.state is not revision.state:
            log.info("stack.changed", stack=stack, state=advanced.state, reason=advanced.reason)
        failed_tasks = None
        # Read the failed tasks' output now, before the rollback removes the tasks of new services.
        if is_failure(revision, advanced):
            tasks = select_failed_tasks(view, revision, services)
            failed_tasks = await read_failed_tasks(self._open_stream, self._clock, view, tasks)
            failed_tasks += list_step_failures(view, revision)
        if advanced is not revision:
            await self._store.update(
                partial(advance_deploy, stack=stack, failed_tasks=failed_tasks)
            )
            self._queue.add(stack)

    async def _reconcile_ended(self, view: View, revision: StackRevision, now_ns: int) -> None:
        stack = revision.stack
        if revision.is_watched:
            self._wake_in(stack, CHECK_INTERVAL_NS)
            await self._watcher.record_earlier_errors(revision)
            await self._watcher.check(revision)
        elif not list_services(view, stack):
            await self._expire(stack, revision.progress_ns + EMPTY_STACK_RETENTION_NS - now_ns)

    async def _expire(self, stack: str, remaining_ns: int) -> None:
        if remaining_ns > 0:
            self._wake_in(stack, remaining_ns)
        elif not self._store.clock.is_trusted:
            self._retry(stack)
        else:
            await self._store.update(partial(delete_history_if_empty, stack=stack))

    def _wake_in(self, stack: str, delay_ns: int) -> None:
        self._queue.add(stack, self._clock.now_s() + delay_ns / SECOND_NS)

    def _retry(self, stack: str) -> None:
        self._queue.add(stack, self._clock.now_s() + RETRY_S)
