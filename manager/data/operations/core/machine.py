"""The state machine of a volume operation. Each function is one transition, in a transaction.

        ┌─────────── roll back, once ────────────┐
        ▼                                        │
    preparing ──► stopping ──► finishing ──► starting ──► completed
        │            │             │             │
        └────────────┴─────────────┴─────────────┴──────► failed

While it is *preparing*, the tasks run. While it is *stopping* and *finishing*, its claims are held:
the scheduler assigns no task that mounts their data. `switch_claims` is the commit point. After a
failure before it, the tasks start again where they were; after it, the data stays on the target.

A restore whose tasks fail on the new data *rolls back*: with `rollback_cause` set and its nodes
swapped, it takes the same phases again to install the old data, and then fails.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from manager.data.core.copies import CopyKind
from manager.data.operations.core.pulls import remove_pull_tasks
from manager.data.operations.core.tasks import (
    explain_delayed_stop,
    explain_needed_member,
    list_tasks,
)
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.core.actions import SetDesiredState
from manager.orchestrator.core.apply_actions import apply_action
from manager.state.core.transaction import Transaction
from manager.state.objects.node import node_volume_id
from manager.state.objects.restore import Restore
from manager.state.objects.volume_operation import Cleanup, VolumeOperation
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.node_status import get_node_name, is_up
from manager.state.queries.preview_volumes import with_preview_label
from manager.state.queries.targets import is_live_task
from manager.state.queries.volume_operations import VolumeBusy
from skep.api.behavior_changes.v0_5_data import RESTORE_ROLLBACKS, RESTORES_GO_FIRST
from skep.api.errors import Conflict
from skep.api.types.data.volume_operations import VolumeOperationKind as Kind
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.types.tasks import TaskState
from skep.process.times import MINUTE_NS

_HISTORY_LENGTH: Final = 100
_MIN_HISTORY_NS: Final = 10 * MINUTE_NS
_MAX_KEPT_PREFIX_LENGTH: Final = 230


def start_operation(tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
    """Store a new operation, and cancel the backups that give way to it. Errors: VolumeBusy."""
    if (other := find_conflict(tx, operation)) is not None:
        raise VolumeBusy(other)
    for backup in list_overlapping(tx, operation):
        notes = [*backup.notes, "a restore has cancelled this backup"]
        tx.volume_operations.update(replace(backup, is_cancelled=True, notes=notes))
    operation = _with_preview_labels(tx, operation)
    node_ids = [operation.target_node_id, operation.source_node_id, *operation.target_node_ids]
    cleanups = [Cleanup(node_id=node_id) for node_id in dict.fromkeys(node_ids) if node_id]
    # Nodes refuse a sequence below their last one, so it grows even if the time has stepped back.
    sequence = max(
        [tx.now_ns, *(one.sequence + 1 for one in tx.unfiltered.volume_operations.scan())]
    )
    return tx.volume_operations.create(
        replace(operation, sequence=sequence, cleanups=cleanups if node_ids[0] else [])
    )


def _with_preview_labels(tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
    """Label a preview's new volumes now: by the time of the install, its specs may be gone."""
    if operation.restore is None:
        return operation
    volumes = [
        replace(volume, labels=with_preview_label(tx, volume.owner, volume.name, volume.labels))
        for volume in operation.restore.volumes
    ]
    return replace(operation, restore=replace(operation.restore, volumes=volumes))


def find_conflict(state: State, operation: VolumeOperation) -> VolumeOperation | None:
    """Return an operation that works on the same data, and does not give way."""
    others = list_overlapping(state, operation)
    return next((other for other in others if not _gives_way(state, other, operation)), None)


def _gives_way(state: State, running: VolumeOperation, new: VolumeOperation) -> bool:
    # Once cancelled, such a backup can no longer stop the tasks.
    return (
        (running.kind, running.phase, new.kind) == (Kind.BACKUP, Phase.PREPARING, Kind.RESTORE)
        and running.owner == new.owner
        and not (running.is_for_deploy or is_change_disabled(state, RESTORES_GO_FIRST))
    )


def list_overlapping(state: State, operation: VolumeOperation) -> list[VolumeOperation]:
    """Return the active operations with one of the same volumes or claims."""
    operations = state.unfiltered.volume_operations
    node_ids = {operation.source_node_id, operation.target_node_id} - {""}
    others = [
        other
        for volume in operation.volumes
        for other in operations.by(volume=volume)
        # Another scope may have a volume of the same name, on another node.
        if other.owner == operation.owner or node_ids & {other.source_node_id, other.target_node_id}
    ]
    others += [other for id_ in operation.claim_ids for other in operations.by(claim=id_)]
    others = [other for other in others if not _is_backup_beside_clone(operation, other)]
    return [*{other.id: other for other in others if other.is_active}.values()]


def _is_backup_beside_clone(*pair: VolumeOperation) -> bool:
    """Return whether two operations share only a name: a group's backup reads another member."""
    return any(one.is_clone for one in pair) and any(one.kind is Kind.BACKUP for one in pair)


def stop_tasks(tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
    """Hold the claims and stop their tasks; do nothing while a job, rollout or group needs them."""
    if not operation.claim_ids:
        return replace(operation, phase=Phase.FINISHING)
    if explain_delayed_stop(tx, operation) or explain_needed_member(tx, operation, tx.now_ns):
        return operation
    for task in filter(is_live_task, list_tasks(tx, operation)):
        apply_action(tx, SetDesiredState(task.id, TaskState.SHUTDOWN))
    return replace(operation, phase=Phase.STOPPING, stopped_ns=tx.now_ns)


def switch_claims(tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
    """End the hold, and make the target node the home. Errors: Conflict if it was removed."""
    source_id, target_id = operation.source_node_id, operation.target_node_id
    if not target_id:
        return replace(operation, phase=Phase.STARTING)
    if operation.group is not None:
        return _switch_members(tx, operation, operation.group.homes)
    if (target := tx.nodes.get(target_id)) is None:
        raise Conflict("the target node was removed from the swarm")
    for claim in filter(None, map(tx.claims.get, operation.claim_ids)):
        tx.claims.update(replace(claim, node_id=target_id, hostname=target.description.Hostname))
    cleanups = [c for c in operation.cleanups if not (c.volume and c.node_id == target_id)]
    if source_id not in ("", target_id):
        cleanups += [Cleanup(node_id=source_id, volume=name) for name in operation.volumes]
    return replace(operation, phase=Phase.STARTING, cleanups=[*dict.fromkeys(cleanups)])


def _switch_members(
    tx: Transaction, operation: VolumeOperation, homes: Mapping[str, str]
) -> VolumeOperation:
    cleanups = [cleanup for cleanup in operation.cleanups if not cleanup.volume]
    for claim in filter(None, map(tx.claims.get, homes)):
        if claim.node_id == homes[claim.id]:
            continue
        if (home := tx.nodes.get(homes[claim.id])) is None:
            raise Conflict(f"the new node of {claim.name} was removed from the swarm")
        tx.claims.update(replace(claim, node_id=home.id, hostname=home.description.Hostname))
        names = (name for name in claim.sources if name in operation.volumes)
        cleanups += [Cleanup(node_id=claim.node_id, volume=name) for name in names]
    return replace(operation, phase=Phase.STARTING, cleanups=[*dict.fromkeys(cleanups)])


def explain_skipped_rollback(state: State, restore: Restore) -> str:
    """Return why restored data stays even if its services fail on it; "" if it does not."""
    if restore.skips_rollback:
        return "you gave --no-rollback"
    # Below that level, a service's volumes are restored in turn, and it may fail in between.
    if restore.group is None and is_change_disabled(state, RESTORE_ROLLBACKS):
        return f"the cluster's compatibility level is below {RESTORE_ROLLBACKS.level}"
    return ""


def begin_rollback(operation: VolumeOperation, cause: str) -> VolumeOperation:
    """Turn an operation towards its source node. If its tasks are stopped, they stay so."""
    is_held = operation.holds_claims
    return replace(
        operation,
        phase=operation.phase if is_held else Phase.PREPARING,
        is_irreversible=is_held,
        source_node_id=operation.target_node_id,
        target_node_id=operation.source_node_id,
        sequence=operation.sequence + 1,  # outdates the late steps of the way forward
        rollback_cause=cause,
        message=f"{cause}; going back to the old data",
    )


def end_operation(
    tx: Transaction, operation: VolumeOperation, phase: Phase, message: str
) -> VolumeOperation:
    """Complete or fail an operation, and forget the oldest ended ones."""
    remove_pull_tasks(tx, operation)
    ended = [o for o in tx.volume_operations if not (o.is_active or o.cleanups)]
    ended = [other for other in ended if not _reports_left_files(tx, other)]
    for old in sorted(ended, key=lambda other: -other.sequence)[_HISTORY_LENGTH:]:
        if tx.now_ns - old.meta.updated_ns > _MIN_HISTORY_NS:  # a client may still wait for it
            tx.volume_operations.remove(old.id)
    return replace(operation, phase=phase, message=message)


def _reports_left_files(state: State, operation: VolumeOperation) -> bool:
    """Return whether a restore from a standby copy still has old data for `skep status` to name."""
    node_id = operation.source_node_id
    return operation.takes_standby_copy and any(
        node_volume_id(node_id, build_kept_name(operation, name, node_id)) in state.node_volumes
        for name in operation.volumes
    )


def is_installing(operation: VolumeOperation) -> bool:
    """Return whether a node may have replaced some of the operation's volumes, but not all."""
    return operation.is_irreversible and operation.phase is Phase.FINISHING


def may_cancel(state: State, operation: VolumeOperation) -> bool:
    """Return whether an active operation can be cancelled: not while a node installs its data."""
    is_blocked = operation.restore is not None and operation.restore.is_blocked
    targets = map(state.unfiltered.nodes.get, operation.target_node_ids)
    return not is_installing(operation) or is_blocked or not all(map(is_up, targets))


def request_cancellation(state: State, operation: VolumeOperation) -> VolumeOperation:
    """Ask the runner to fail an operation. Errors: Conflict if it is too late."""
    if not operation.is_active:
        raise Conflict(f"the {operation.noun} has already ended: {operation.message}")
    if not may_cancel(state, operation):
        raise Conflict(
            f"{get_node_name(state, operation.target_node_id)} is already switching to the new "
            f"data: wait for the {operation.noun} to end"
        )
    return replace(operation, is_cancelled=True)


def build_kept_name(
    operation: VolumeOperation, volume: str, node_id: str, *, is_undo: bool = False
) -> str:
    """Return the name under which a node keeps the copy of a volume that an operation outdates.

    is_undo:  the operation has ended, so the target's copy is the one that it has installed.
    """
    if operation.rollback_cause:
        has_failed = operation.group or node_id == operation.source_node_id
        kind = CopyKind.FAILED if has_failed else CopyKind.REPLACED
    elif node_id in operation.target_node_ids:
        kind = CopyKind.UNUSED if is_undo else CopyKind.REPLACED
    elif operation.restore is None:
        kind = CopyKind.MOVED
    else:
        kind = CopyKind.LOST if operation.restore.recovered_node else CopyKind.REPLACED
    return f"{volume[:_MAX_KEPT_PREFIX_LENGTH]}.{kind}-{operation.id[:8]}"


def advise_return(operation: VolumeOperation, volume: str) -> str:
    """Return the command that undoes an operation's switch."""
    copy = build_kept_name(operation, volume, operation.source_node_id)
    return f"`skep volume restore {volume} --from-copy {copy} --replace` goes back to the old data"
