"""The leader's loop that runs each volume operation in its own asyncio task."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final

import structlog

from manager.data.operations.driver import Driver, OperationRun
from manager.data.operations.runner import Runner
from manager.loops.controller import NEVER, run_controller, wait_for_object
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import VOLUME_OPERATIONS
from manager.state.core.watch import WatchFilter
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.replicated_store import ReplicatedStore
from manager.tunnel.tunnels import OpenStream
from skep.api.errors import Unavailable
from skep.api.types.data.volume_steps import StepEvent
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_RETRY_S: Final = 2.0


class OperationLoop:
    """Runs the operations that are active, or that have cleanups left."""

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        open_stream: OpenStream,
        drivers: Mapping[str, Driver],
    ) -> None:
        self._store = store
        self._clock = clock
        self._open_stream = open_stream
        self._drivers = drivers
        self._group = asyncio.TaskGroup()
        self._runs: dict[str, OperationRun] = {}
        self._turns: set[str] = set()

    async def run(self) -> None:
        """Run operations until cancelled."""
        await wait_for_object(self._store, VOLUME_OPERATIONS, _has_work)
        self._group, self._runs, self._turns = asyncio.TaskGroup(), {}, set()
        async with self._group:
            await run_controller(self, self._store, self._clock, WatchFilter(VOLUME_OPERATIONS))

    def get_progress(self, operation_id: str) -> StepEvent:
        """Return the progress of the step that an operation runs now."""
        run = self._runs.get(operation_id)
        return StepEvent() if run is None else run.progress

    def resync(self, view: View) -> None:
        """Start a runner for each operation that has work."""
        for operation in view.volume_operations:
            self._start(operation.id)

    def on_event(self, event: StoreEvent) -> None:
        """Start a runner for a new operation."""
        self._start(event.object.id)

    async def reconcile(self) -> float:
        """Do nothing: the runners do the work."""
        return NEVER

    def _start(self, operation_id: str) -> None:
        if operation_id not in self._runs and self._find_work(operation_id):
            run = OperationRun(
                operation_id, self._store, self._clock, self._open_stream, self._turns
            )
            self._runs[operation_id] = run
            self._group.create_task(self._run_to_end(run), name="volume.operation")

    def _find_work(self, operation_id: str) -> VolumeOperation | None:
        operation = self._store.view().volume_operations.get(operation_id)
        return operation if operation is not None and _has_work(operation) else None

    async def _run_to_end(self, run: OperationRun) -> None:
        while operation := self._find_work(run.id):
            try:
                await Runner(run, self._drivers[operation.procedure]).run()
            except Unavailable:
                await self._clock.sleep(_RETRY_S)
            except Exception:
                log.exception("loop.object_failed", kind="volume operation", object_id=run.id)
                await self._clock.sleep(_RETRY_S)
        del self._runs[run.id]
        self._turns.discard(run.id)


def _has_work(operation: VolumeOperation) -> bool:
    return operation.is_active or bool(operation.cleanups)
