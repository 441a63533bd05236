"""The leader's loop that starts trial restores at their scheduled times."""

from __future__ import annotations

from functools import partial
from typing import Final

from manager.data.trials.core.start import select_next_trials, start_due_trial
from manager.loops.controller import isolate, wait_for_object
from manager.services.core.backup_settings import list_backup_settings
from manager.state.core.additions import FIELDS
from manager.state.core.tables import VOLUME_BACKUPS
from manager.state.objects.backup import VolumeBackup
from manager.state.queries.volume_operations import are_backups_paused
from manager.state.replicated_store import ReplicatedStore
from skep.api.ids import new_object_id
from skep.process.clock import Clock

# A trial is never urgent, and waits for many kinds of objects, so polling is simpler than watching.
INTERVAL_S: Final = 30.0


async def run_trial_schedules(store: ReplicatedStore, clock: Clock) -> None:
    """Wait for the first backup of a volume, and then start the due trials until cancelled."""
    await wait_for_object(store, VOLUME_BACKUPS, lambda r: bool(r.volume and r.last_good))
    while True:
        await clock.sleep(INTERVAL_S)
        view = store.view()
        if view.schema < FIELDS[VolumeBackup]["trial"] or are_backups_paused(view):
            continue
        volumes = list_backup_settings(view).values()
        for settings in select_next_trials(view, volumes, store.now_ns()):
            with isolate("trial schedule", settings.volume):
                await store.update(
                    partial(start_due_trial, settings=settings, operation_id=new_object_id())
                )
