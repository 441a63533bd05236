"""Decide whether services start on their standby copy, and follow up on the data left behind."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.data.core.standby_plans import StandbyPlan, list_standby_plans
from manager.data.operations.core.machine import build_kept_name, find_conflict
from manager.data.restores.core.lost_nodes import is_gone
from manager.data.restores.core.progress import get_restore, update_volume
from manager.data.restores.core.recovery import plan_group
from manager.data.restores.core.recovery_request import GroupRequest
from manager.data.restores.core.standby import StandbyOffer, list_usable_copies
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.placement import get_hostname
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node, node_volume_id
from manager.state.objects.restore import RestoredVolume, StandbySource
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.downtimes import list_downtimes
from manager.state.queries.node_status import is_up
from manager.state.queries.volume_ids import (
    find_backup_record,
    find_valid_backup,
    list_volume_operations,
)
from manager.state.queries.volume_operations import are_backups_paused
from skep.api.errors import Conflict
from skep.api.types.data.volume_operations import (
    VolumeOperationKind,
    VolumeOperationPhase,
    select_last_lines,
)
from skep.api.types.data.volume_steps import LeftFiles
from skep.api.types.nodes import NodeAvailability
from skep.process.times import MINUTE_NS, SECOND_NS

RESTART_WAIT_NS: Final = 5 * MINUTE_NS
"""How long a node that has announced its stop may take to return, as for a reboot."""
_RETRY_NS: Final = 10 * SECOND_NS
_MAX_DOUBLINGS: Final = 8


def is_takeover_due(state: State, plan: StandbyPlan) -> bool:
    """Return whether a plan asks for a takeover, its home is gone, and no restore has begun."""
    if not (plan.wants_takeover and plan.volumes and is_gone(state.nodes.get(plan.group.node_id))):
        return False
    return not any(o.is_active and o.restore for o in _list_operations(state, plan))


def explain_delay(state: State, plan: StandbyPlan, now_ns: int) -> str:
    """Return why a takeover that is due may not start now; "" if it may."""
    home = state.nodes.get(plan.group.node_id)
    if plan.takeover_refusal:
        return plan.takeover_refusal
    if are_backups_paused(state):
        return (
            "the cluster was restored from a backup, which pauses takeovers until "
            "`skep cluster backup --repository`"
        )
    if home and home.spec.Availability == NodeAvailability.DRAIN:
        return f"{home.display_name} is drained, so its absence is planned"
    if home and _may_be_restarting(state, home, now_ns):
        minutes = RESTART_WAIT_NS // MINUTE_NS
        return f"{home.display_name} has announced its stop, and has {minutes} minutes to return"
    restore = VolumeOperation(
        id="", kind=VolumeOperationKind.RESTORE, owner=plan.owner, volumes=plan.names
    )
    if other := find_conflict(state, restore):
        return f"it waits for the {other.title}"
    return _explain_failed_attempts(state, plan, now_ns)


def _may_be_restarting(state: State, home: Node, now_ns: int) -> bool:
    """Return whether a home's time to return lasts. It begins anew after the cluster was off."""
    if not home.stop_announced_ns:
        return False
    since_ns = max([home.stop_announced_ns, *(off.end_ns for off in list_downtimes(state))])
    return now_ns - since_ns < RESTART_WAIT_NS


def _explain_failed_attempts(state: State, plan: StandbyPlan, now_ns: int) -> str:
    home = state.nodes.get(plan.group.node_id)
    failed = [
        operation
        for operation in _list_operations(state, plan)
        if operation.restore and operation.phase is VolumeOperationPhase.FAILED
        if operation.source_node_id == plan.group.node_id
        if home is None or operation.meta.created_ns >= home.offline_since_ns
    ]
    if any(operation.is_cancelled for operation in failed):
        return "a user has cancelled it"
    if last := max(failed, key=lambda operation: operation.sequence, default=None):
        delay_ns = _RETRY_NS << min(len(failed) - 1, _MAX_DOUBLINGS)
        if now_ns - last.meta.updated_ns < delay_ns:
            return f"the last attempt has failed: {last.message}"
    return ""


def explain_missing_data(state: State, plan: StandbyPlan) -> str:
    """Return why the stored copies do not suffice for a takeover; "" if they do."""
    for volume in plan.volumes:
        copies = list_usable_copies(state, plan.group, volume.name, volume.owner)
        times_ns = (copy.time_ns for copy, _ in copies if is_up(state.nodes.get(copy.node_id)))
        if reason := _judge_time(state, plan, volume.name, volume.owner, max(times_ns, default=0)):
            return reason
    return ""


def _judge_time(state: State, plan: StandbyPlan, name: str, owner: str, time_ns: int) -> str:
    backup = find_valid_backup(state, find_backup_record(state, name, owner))
    if not time_ns:
        return f"no node that is up has a complete copy of {name}"
    if backup is not None and backup.time_ns - time_ns > plan.late_after_ns:
        return f"the last backup of {name} is newer than its copy"
    return ""


def start_takeover(
    tx: Transaction, seen: StandbyPlan, offers: Mapping[str, StandbyOffer], operation_id: str
) -> None:
    """Store the restore of a plan's volumes from their copies. Errors: Conflict."""
    plan = next((plan for plan in list_standby_plans(tx) if plan.volumes == seen.volumes), None)
    if plan is None or not is_takeover_due(tx, plan) or explain_delay(tx, plan, tx.now_ns):
        raise Conflict("the takeover is no longer due")
    for volume in plan.volumes:
        time_ns = offers[volume.name].source.time_ns if volume.name in offers else 0
        if reason := _judge_time(tx, plan, volume.name, volume.owner, time_ns):
            raise Conflict(reason)
    request = GroupRequest(
        operation_id=operation_id,
        node_name=get_hostname(tx, plan.group.claims[0]),
        group=plan.group,
        owner=plan.owner,
        snapshots={},
        target=None,
        without=(),
        use_copies=None,
        is_forced=False,
        arrivals={},
        standby_offers=offers,
        is_takeover=True,
    )
    if problems := plan_group(tx, request)[0].Problems:
        raise Conflict(problems[0])


def _list_operations(state: State, plan: StandbyPlan) -> list[VolumeOperation]:
    return list_volume_operations(state, plan.volumes[0].name, plan.volumes[0].owner)


class LeftData(Struct, frozen=True, kw_only=True):
    """The kept copy of a returned node, whose volume was restored from its standby copy.

    number:  the volume's place in the restore.
    """

    operation: VolumeOperation
    number: int
    volume: RestoredVolume
    source: StandbySource
    kept_name: str


def iter_left_data(state: State) -> Iterator[LeftData]:
    """Yield the kept copies that may have files which a standby copy lacked."""
    for operation in state.volume_operations:
        for number, volume in enumerate(operation.restore.volumes if operation.restore else ()):
            if volume.standby is None or volume.load is not None:
                continue
            name = build_kept_name(operation, volume.name, operation.source_node_id)
            if node_volume_id(operation.source_node_id, name) in state.node_volumes:
                yield LeftData(
                    operation=operation,
                    number=number,
                    volume=volume,
                    source=volume.standby,
                    kept_name=name,
                )


def record_left_files(tx: Transaction, left: LeftData, files: LeftFiles) -> None:
    """Store the result of a comparison. The files' names are only for users who may read logs."""
    operation = tx.volume_operations.require(left.operation.id)
    note = describe_left_files(left, files.Count)
    paths = [f"{left.kept_name}:{path}" for path in files.Paths]
    output = select_last_lines([*operation.output, *paths])
    operation = replace(operation, notes=[*operation.notes, note], output=output)
    source = replace(left.source, left_file_count=files.Count)
    tx.volume_operations.update(update_volume(tx, operation, left.number, standby=source))


def describe_left_files(left: LeftData, count: int) -> str:
    """Describe the number of files that only a kept copy has."""
    files = {0: "no file", 1: "1 file"}.get(count, f"{count} files")
    return (
        f"{left.kept_name} on {get_restore(left.operation).recovered_node} has {files} that "
        f"{left.volume.name} lacks or has in an older version"
    )
