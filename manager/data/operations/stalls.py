"""Mark an operation that makes no progress, so that every manager can report it."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.data.operations.driver import OperationRun
from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.objects.volume_operation import STALL_MINUTES, VolumeOperation
from skep.api.errors import Unavailable

_POLL_INTERVAL_S: Final = 10.0


async def watch_progress(run: OperationRun) -> None:
    """Keep `is_stalled` up to date, until cancelled. A new leader keeps its predecessor's mark."""
    last, changed_s = (run.operation.phase, 0), run.clock.now_s()
    is_stalled = run.operation.is_stalled
    while True:
        await run.clock.sleep(_POLL_INTERVAL_S)
        operation, now_s = run.operation, run.clock.now_s()
        if (current := (operation.phase, run.progress.DoneBytes)) != last:
            last, changed_s, is_stalled = current, now_s, False
        is_stalled |= now_s - changed_s >= STALL_MINUTES * 60
        may_store = run.view().schema >= FIELDS[VolumeOperation]["is_stalled"]
        if is_stalled != operation.is_stalled and may_store:
            with suppress(Unavailable):
                await run.update(partial(_mark, is_stalled))


def _mark(is_stalled: bool, _tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
    return replace(operation, is_stalled=is_stalled)
