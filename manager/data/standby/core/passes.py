"""Decide when a pass of a standby copy may run, and which of its results are stored."""

from __future__ import annotations

from msgspec.structs import replace

from manager.data.core.standby_plans import STORE_INTERVAL_NS, StandbyPlan
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.setbacks import keeps_newer_copies
from manager.state.core.transaction import Transaction
from manager.state.objects.standby_copy import CopiedVolume, StandbyCopy
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import get_node_name, has_session
from manager.state.queries.stacks import find_latest, list_services
from manager.state.queries.targets import is_live_task
from manager.state.queries.volume_ids import list_volume_claims, list_volume_operations
from skep.api.labels.table.services import SCHEDULE
from skep.api.types.data.volume_operations import VolumeOperationKind, VolumeOperationPhase


def explain_pause(state: State, plan: StandbyPlan, copy_id: str) -> str:
    """Return why no pass may run now, so that a running one must end; "" if it may run."""
    copy, home_id = state.standby_copies.get(copy_id), plan.group.node_id
    if copy is None or not plan.matches(copy):
        return "the copy is being replaced"
    for node_id in (home_id, copy.node_id):
        if (node := state.nodes.get(node_id)) is None or not has_session(node):
            return f"{get_node_name(state, node_id)} is not connected"
    for volume in copy.volumes:
        if reason := _explain_unfit_source(state, volume, home_id):
            return reason
        for operation in list_volume_operations(state, volume.name, volume.owner):
            if operation.is_active and _goes_first(operation, copy):
                return f"it waits for the {operation.title}"
    if copy.dump_node_id and is_migrating(state, copy.owner):
        return "it waits for the jobs of a deploy"
    return ""


def _explain_unfit_source(state: State, volume: CopiedVolume, home_id: str) -> str:
    claims = list_volume_claims(state, volume.name, volume.owner)
    if all(claim.node_id != home_id or claim.has_unready_copy for claim in claims):
        return f"{volume.name} has another home, or a data copy that is not ready"
    if keeps_newer_copies(state, volume.name, volume.owner):
        return f"the home of {volume.name} went back in time, so this copy may be newer"
    return ""


def _goes_first(operation: VolumeOperation, copy: StandbyCopy) -> bool:
    if operation.kind is VolumeOperationKind.BACKUP:
        # It can wait long for its repository. The node keeps the dumps and their hooks apart.
        return operation.holds_claims
    if operation.restore is not None:
        # Until its end, a restore can roll back, unless the old data is lost.
        is_switched = operation.phase is VolumeOperationPhase.STARTING
        return not (is_switched and operation.restore.recovered_node)
    if operation.kind is VolumeOperationKind.MOVE:
        return operation.holds_claims or operation.target_node_id == copy.node_id
    return operation.holds_claims or bool(copy.dump_node_id)  # their hooks must not overlap


def is_migrating(state: State, stack: str) -> bool:
    """Return whether a deploy runs a job, which could wait for the locks of a dump."""
    latest = find_latest(state, stack) if stack else None
    if latest is None or latest.state.is_final:
        return False
    services = (s for s in list_services(state, stack) if not SCHEDULE.is_set(s.spec.Labels))
    tasks = (task for service in services for task in state.tasks.by(service=service.id))
    return any(task.job_iteration is not None and is_live_task(task) for task in tasks)


def is_taken(state: State, copy: StandbyCopy) -> bool:
    """Return whether a restore in progress still needs a copy."""
    return any(
        restored.standby is not None and restored.standby.copy_id == copy.id
        for volume in copy.volumes
        for operation in state.volume_operations.by(volume=volume.name)
        if operation.restore and operation.is_active
        for restored in operation.restore.volumes
    )


def is_worth_storing(copy: StandbyCopy, time_ns: int) -> bool:
    """Return whether to store the time of a complete pass."""
    return bool(copy.error) or not 0 <= time_ns - copy.time_ns < STORE_INTERVAL_NS


def record_pass(tx: Transaction, copy_id: str, time_ns: int) -> None:
    """Store a complete pass."""
    if copy := tx.standby_copies.get(copy_id):
        tx.standby_copies.update(replace(copy, time_ns=time_ns, error="", is_rejected=False))


def record_failure(tx: Transaction, copy_id: str, error: str, *, is_rejected: bool) -> None:
    """Store why passes fail."""
    if copy := tx.standby_copies.get(copy_id):
        tx.standby_copies.update(
            replace(copy, error=error, failed_ns=tx.now_ns, is_rejected=is_rejected)
        )
