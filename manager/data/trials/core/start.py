"""Start a trial when it is due, or on request. A scope runs one scheduled trial at a time."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from manager.data.backups.core.members import locate_backup_source
from manager.data.core.locations import DataLocation
from manager.data.operations.core.machine import start_operation
from manager.data.restores.core.progress import get_restore
from manager.data.trials.core.plan import build_trial, explain_interruption, list_trials
from manager.data.trials.core.records import compute_next_trial_ns, record_obstacle
from manager.orchestrator.claims.core.consumers import State
from manager.services.core.backup_settings import BackupSettings
from manager.state.core.transaction import Transaction
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.data_owners import get_scope_id
from manager.state.queries.stacks import find_latest
from manager.state.queries.volume_ids import find_backup_record, list_volume_operations
from skep.api.errors import SkepError


def select_next_trials(
    state: State, volumes: Iterable[BackupSettings], now_ns: int
) -> list[BackupSettings]:
    """Return the most overdue volume of each idle scope. Planning a trial reads all services."""
    trials = (o for o in state.volume_operations.scan() if o.trial and o.is_active)
    busy_ids, selected = {get_scope_id(state, trial.owner) for trial in trials}, []
    for settings in _list_due(state, volumes, now_ns):
        scope_id = get_scope_id(state, settings.owner)
        if scope_id not in busy_ids and _is_ready(state, settings, now_ns):
            busy_ids.add(scope_id)
            selected.append(settings)
    return selected


def _list_due(state: State, volumes: Iterable[BackupSettings], now_ns: int) -> list[BackupSettings]:
    """Return the volumes whose trials are due, the most overdue first."""
    due = [
        (time_ns, settings)
        for settings in volumes
        if (record := find_backup_record(state, *settings.volume_id))
        if 0 < (time_ns := compute_next_trial_ns(state, record, settings)) <= now_ns
    ]
    return [settings for _, settings in sorted(due, key=lambda pair: pair[0])]


def _is_ready(state: State, settings: BackupSettings, now_ns: int) -> bool:
    """Return whether a volume's trial is due, and no deploy or operation is in its way."""
    name, owner = settings.volume_id
    deploy = find_latest(state, owner) if owner else None
    return bool(_list_due(state, [settings], now_ns)) and not (
        (deploy is not None and not deploy.state.is_final)
        or any(operation.is_active for operation in list_volume_operations(state, name, owner))
        or list_trials(state, owner)
    )


def start_due_trial(tx: Transaction, settings: BackupSettings, operation_id: str) -> None:
    """Start a volume's trial if it is ready, or record why it cannot run."""
    record = find_backup_record(tx, *settings.volume_id)
    if record is None or not _is_ready(tx, settings, tx.now_ns):
        return
    try:
        trial = build_trial(
            tx, locate_backup_source(tx, record.volume, owner=record.owner), operation_id
        )
    except SkepError as error:
        record_obstacle(tx, record, error.message)
        return
    if not explain_interruption(tx, trial):
        start_operation(tx, trial)


def start_trial(tx: Transaction, location: DataLocation, operation_id: str) -> VolumeOperation:
    """Start a trial, or return an equal one that runs. An outdated one is cancelled."""
    trial = build_trial(tx, location, operation_id)
    for other in list_trials(tx, trial.owner):
        if other.owner == trial.owner and location.name in other.subjects:
            if not other.is_cancelled and _is_current(tx, other, trial):
                return other
            tx.volume_operations.update(
                replace(other, is_cancelled=True, notes=["a newer trial has replaced it"])
            )
    return start_operation(tx, trial)


def _is_current(state: State, running: VolumeOperation, planned: VolumeOperation) -> bool:
    """Return whether a running trial has the planned snapshots, and its stack is unchanged."""
    old_ids, new_ids = (
        [volume.snapshot.ID for volume in get_restore(trial).volumes if volume.snapshot]
        for trial in (running, planned)
    )
    services = state.services.by(owner=running.owner) if running.owner else state.services.scan()
    return old_ids == new_ids and all(s.meta.updated_ns <= running.sequence for s in services)
