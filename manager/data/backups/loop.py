"""The leader's loop that starts backups, prunes and checks at their scheduled times."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from manager.data.backups.core.due import map_next_upkeep_ns, start_due_backups, start_due_upkeep
from manager.data.backups.core.records import needs_sync, sync_records
from manager.data.backups.core.schedule import compute_next_backup_ns
from manager.loops.controller import NEVER, isolate, run_controller, wait_for_object
from manager.services.core.backup_settings import BackupSettings, list_backup_settings
from manager.state.core.additions import KINDS
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import (
    ACCESS_SETTINGS,
    BACKUP_REPOSITORIES,
    CLAIMS,
    CLUSTERS,
    NODE_VOLUMES,
    SECRETS,
    SERVICES,
    TASKS,
    VOLUME_BACKUPS,
    VOLUME_OPERATIONS,
)
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.backup import BackupRepository, VolumeBackup
from manager.state.objects.node import NodeVolume
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.volume_ids import VolumeID
from manager.state.queries.volume_operations import are_backups_paused
from manager.state.replicated_store import ReplicatedStore
from skep.api.ids import new_object_id
from skep.api.labels.backups import list_backup_labels
from skep.process.clock import Clock
from skep.process.tasks import wait_first
from skep.process.times import SECOND_NS

# Cap the wait, because schedules follow the wall clock, which may jump while the loop sleeps.
_MAX_WAIT_S: Final = 60.0


class BackupLoop:
    """Starts the operations that are due. All that it needs to resume is in the stored records."""

    def __init__(self, store: ReplicatedStore, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._settings: dict[VolumeID, BackupSettings] | None = None
        self._next_ns: dict[tuple[VolumeID, int], int] = {}

    async def run(self) -> None:
        """Wait for the first backup label or record, and then start operations until cancelled."""
        store = self._store
        await wait_first(
            wait_for_object(store, SERVICES, _has_backup_labels),
            wait_for_object(store, VOLUME_BACKUPS, lambda _: True),
            wait_for_object(store, BACKUP_REPOSITORIES, lambda _: True),
        )
        tables = SERVICES, CLAIMS, NODE_VOLUMES, CLUSTERS, SECRETS, ACCESS_SETTINGS
        await run_controller(
            self,
            store,
            self._clock,
            *(WatchFilter(table) for table in (*tables, VOLUME_BACKUPS, BACKUP_REPOSITORIES)),
            WatchFilter(VOLUME_OPERATIONS, where=lambda operation: not operation.is_active),
            WatchFilter(TASKS, where=lambda task: task.status.Image is not None),
        )

    def resync(self, view: View) -> None:
        """Read all labels again."""
        self._settings = None

    def on_event(self, event: StoreEvent) -> None:
        """Read the labels again after a change that may affect a volume's settings."""
        if isinstance(event.object, Service):
            if any(map(_has_backup_labels, filter(None, (event.old, event.object)))):
                self._settings = None
        elif isinstance(event.object, Task):
            # A database's image decides between a dump and a stop.
            if not isinstance(event.old, Task) or event.old.status.Image is None:
                self._settings = None
        elif isinstance(event.object, NodeVolume):
            # Its owner decides whose labels count.
            if self._store.view().services.count(mount=event.object.name):
                self._settings = None
        elif not isinstance(event.object, VolumeOperation | VolumeBackup | BackupRepository):
            self._settings = None

    async def reconcile(self) -> float:
        """Start what is due; return the seconds to wait."""
        view = self._store.view()
        if view.schema < KINDS[VOLUME_BACKUPS.kind]:  # an older release has stored the labels
            return _MAX_WAIT_S
        if (settings := self._settings) is None:
            settings = self._settings = list_backup_settings(view)
            if needs_sync(view, settings):
                await self._store.update(lambda tx: sync_records(tx, list_backup_settings(tx)))
                return 0.0
        if are_backups_paused(view):
            return NEVER
        now_ns = self._store.now_ns()
        backups = self._map_next_backup_ns(view, settings)
        due = [
            settings[v] for v in sorted(backups, key=backups.__getitem__) if backups[v] <= now_ns
        ]
        if due:
            await self._start(
                "backups",
                partial(start_due_backups, volumes=due, labelled=settings, new_id=new_object_id),
            )
        times_ns = [*backups.values()]
        for record in view.backup_repositories:
            upkeep_ns = map_next_upkeep_ns(view, record).values()
            times_ns += upkeep_ns
            if any(time_ns <= now_ns for time_ns in upkeep_ns):
                change = partial(
                    start_due_upkeep, record_id=record.id, operation_id=new_object_id()
                )
                await self._start(record.secret, change)
        # Work that is due, but could not start, waits for the end of another operation.
        waits_s = [(time_ns - now_ns) / SECOND_NS for time_ns in times_ns if time_ns > now_ns]
        return min([*waits_s, _MAX_WAIT_S]) if times_ns else NEVER

    async def _start(self, subject: str, change: Callable[[Transaction], None]) -> None:
        with isolate("backup schedule", subject):
            await self._store.update(change)

    def _map_next_backup_ns(
        self, view: View, settings: dict[VolumeID, BackupSettings]
    ) -> dict[VolumeID, int]:
        """Return the next time of each scheduled volume. Cron is evaluated once per change."""
        cache, self._next_ns = self._next_ns, {}
        for record in view.volume_backups.scan():
            volume = VolumeID(record.volume, record.owner)
            if record.schedule and volume in settings:
                key = volume, record.meta.version_index
                self._next_ns[key] = cache.get(key) or compute_next_backup_ns(record)
        return {volume: time_ns for (volume, _), time_ns in self._next_ns.items() if time_ns}


def _has_backup_labels(service: Service) -> bool:
    return bool(list_backup_labels(service.spec))
