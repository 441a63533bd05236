"""Decide whether a failed restore returns to the old data, and turn it into that restore."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from manager.data.operations.core.machine import (
    advise_return,
    begin_rollback,
    build_kept_name,
    explain_skipped_rollback,
)
from manager.data.operations.core.tasks import (
    assess_start,
    group_replicas,
    list_broken_slots,
    list_tasks,
)
from manager.data.restores.core.doubts import record_failed_start
from manager.data.restores.core.points import read_points, record_points, write_points
from manager.data.restores.core.progress import get_restore
from manager.inventory.core.locations import has_volume
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.core.actions import SetDesiredState
from manager.orchestrator.core.apply_actions import apply_action
from manager.orchestrator.core.restart import is_finished
from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.objects.restore import Fallback, GroupRestore, Restore, RestoredVolume
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import get_node_name, is_up
from manager.state.queries.replication import is_replication_group, list_members
from skep.api.types.tasks import TaskState


def record_fallback(tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
    """Store what a rollback needs to know of the time before the tasks stop."""
    restore, source_id = get_restore(operation), operation.source_node_id
    is_lost = restore.recovered_node or source_id not in tx.nodes or operation.is_clone
    if is_lost or operation.rollback_cause or tx.schema < FIELDS[Restore]["fallback"]:
        return operation
    fallback = Fallback(
        volumes=[
            v.name
            for v in restore.volumes
            if has_volume(tx, v.node_id or source_id, v.name) is not False
        ],
        broken_slots=list_broken_slots(tx, operation, tx.now_ns),
        points=read_points(tx, operation),
    )
    return replace(operation, restore=replace(restore, fallback=fallback))


def settle_failed_start(tx: Transaction, operation: VolumeOperation, cause: str) -> VolumeOperation:
    """Begin the rollback, or add a note that says why not, and how to go back by hand."""
    fallback = get_restore(operation).fallback
    if fallback is None or not fallback.volumes:
        return operation
    if not (reason := _explain_no_rollback(tx, operation, fallback)):
        record_failed_start(tx, get_restore(operation), cause)
        return roll_back(tx, operation, fallback.volumes, f"on the restored data, {cause}")
    note = f"the restored data stays, since {reason}"
    advice = advise_return(operation, fallback.volumes[0])
    return replace(operation, notes=[*dict.fromkeys([*operation.notes, f"{note}: {advice}"])])


def roll_back(
    tx: Transaction, operation: VolumeOperation, names: Sequence[str], cause: str
) -> VolumeOperation:
    """Turn a restore into that of the copies which it has kept of these volumes."""
    restore = get_restore(operation)
    assert restore.fallback is not None
    volumes = [
        RestoredVolume(
            name=volume.name,
            owner=volume.owner,
            labels=volume.labels,
            copy=build_kept_name(operation, volume.name, operation.source_node_id),
            may_replace=True,
            node_id=volume.node_id,
        )
        for volume in restore.volumes
        if volume.name in names
    ]
    restore = Restore(
        volumes=volumes, fallback=replace(restore.fallback, volumes=[]), group=restore.group
    )
    operation = replace(begin_rollback(operation, cause), restore=restore)
    # Until the old data is back, a recovery must ask which data the user wants.
    record_points(tx, operation)
    return operation


def may_be_mixed(state: State, operation: VolumeOperation) -> bool:
    """Return whether a rollback may have brought back only a part of its set."""
    is_installing = bool(operation.rollback_cause) and operation.is_irreversible
    return is_installing and len(operation.volumes) > 1 and operation.target_node_id in state.nodes


def block_rollback(_tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
    """Record that the node refuses a rollback's install, so that a user may cancel it."""
    return replace(operation, restore=replace(get_restore(operation), is_blocked=True))


def settle_rollback(tx: Transaction, operation: VolumeOperation) -> None:
    """Bring back the restore points, and the replicas whose restart policy has given up since."""
    fallback = get_restore(operation).fallback
    assert fallback is not None
    write_points(tx, operation, fallback.points)
    for name, tasks in group_replicas(list_tasks(tx, operation)).items():
        if name not in fallback.broken_slots and is_finished(tasks[-1], tx.now_ns):
            for task in tasks:
                apply_action(tx, SetDesiredState(task.id, TaskState.REMOVE))


def _explain_no_rollback(tx: Transaction, operation: VolumeOperation, fallback: Fallback) -> str:
    if reason := explain_skipped_rollback(tx, get_restore(operation)):
        return reason
    for node_id in (*operation.target_node_ids, operation.source_node_id):
        if not is_up(tx.nodes.get(node_id)):
            return f"{get_node_name(tx, node_id)} is down"
    is_whole = fallback.volumes == operation.volumes
    if not is_whole and (operation.group or operation.source_node_id != operation.target_node_id):
        return "some of the volumes had no data before"
    if operation.group is not None:
        return _explain_no_group_rollback(tx, operation.group, fallback)
    if (
        fallback.broken_slots
        and not assess_start(tx, operation, tx.now_ns, fallback.broken_slots).reason
    ):
        return f"{', '.join(fallback.broken_slots)} did not work on the old data either"
    return ""


def _explain_no_group_rollback(state: State, group: GroupRestore, fallback: Fallback) -> str:
    service = state.services.get(group.service_id)
    if service is None or service.is_removed or not is_replication_group(service.spec):
        return "its service has changed"
    if any(member.is_primary for member in list_members(state, service)):
        return "the group works on it, and may have acknowledged writes"
    is_broken = len(fallback.broken_slots) >= len(group.slots)
    return "no member worked on the old data either" if is_broken else ""
