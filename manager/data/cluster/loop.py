"""The leader's loop that backs the cluster up on its schedule, and soon after a change."""

from __future__ import annotations

from functools import partial
from typing import Final

from manager.data.backups.core.schedule import compute_next_backup_ns
from manager.data.cluster.core.changes import (
    PendingChange,
    compute_change_due_ns,
    compute_state_digest,
    track_change,
)
from manager.data.cluster.core.start import (
    build_synced_record,
    find_record,
    list_active_backups,
    start_due_backup,
    sync_record,
)
from manager.loops.controller import NEVER, StatelessController, run_controller
from manager.state.core.additions import KINDS
from manager.state.core.tables import CLUSTERS, VOLUME_BACKUPS
from manager.state.core.watch import WatchFilter
from manager.state.queries.volume_operations import are_backups_paused
from manager.state.replicated_store import ReplicatedStore
from skep.api.ids import new_object_id
from skep.process.clock import Clock
from skep.process.times import SECOND_NS

# Polling is cheaper than a watch on most tables, whose changes are mostly statuses.
_POLL_INTERVAL_S: Final = 5.0


class ClusterBackupLoop(StatelessController):
    """Starts the backups. Without the label `skep.backup.cluster`, it only waits for that."""

    def __init__(self, store: ReplicatedStore, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._pending: PendingChange | None = None

    async def run(self) -> None:
        """Start backups until cancelled."""
        await run_controller(self, self._store, self._clock, WatchFilter(CLUSTERS))

    async def reconcile(self) -> float:
        """Store a changed schedule, or start a backup that is due; return the seconds to wait."""
        view, now_ns = self._store.view(), self._store.now_ns()
        if build_synced_record(view, now_ns) is not None:
            if view.schema < KINDS[VOLUME_BACKUPS.kind]:  # an older release has stored the label
                return _POLL_INTERVAL_S
            await self._store.update(sync_record)
            return 0.0
        record = find_record(view)
        if record is None or not record.schedule or are_backups_paused(view):
            self._pending = None
            return NEVER
        if list_active_backups(view):
            self._pending = None
            return _POLL_INTERVAL_S
        self._pending = track_change(self._pending, record, compute_state_digest(view), now_ns)
        change_ns = compute_change_due_ns(self._pending, record) if self._pending else 0
        times_ns = [time_ns for time_ns in (compute_next_backup_ns(record), change_ns) if time_ns]
        wait_s = min(((time_ns - now_ns) / SECOND_NS for time_ns in times_ns), default=NEVER)
        if wait_s > 0:
            return min(wait_s, _POLL_INTERVAL_S)
        await self._store.update(partial(start_due_backup, operation_id=new_object_id()))
        return _POLL_INTERVAL_S
