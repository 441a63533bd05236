"""Judge whether the members of a replication group work after a restore."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.data.operations.core.tasks import START_TIMEOUT_S, assess_start, is_stable
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.member_data import has_joined
from manager.orchestrator.core.replicated import get_replicas
from manager.state.core.transaction import Transaction
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import get_node_name, is_up
from manager.state.queries.replication import find_primary, is_replication_group, list_members
from skep.api.errors import Conflict
from skep.process.times import MINUTE_NS

CLONE_TIMEOUT_S: Final = 6 * 3600.0


def compute_primary_timeout_s(operation: VolumeOperation) -> float:
    """Return how long a group may lack a primary, which can be unhealthy until its first clone.

    A rollback ends the outage, so it must come soon. A clone is faster than a fetch and a load.
    """
    restore = operation.restore
    if operation.rollback_cause:
        return START_TIMEOUT_S
    if restore is None or restore.fallback is None or restore.skips_rollback:
        return CLONE_TIMEOUT_S
    minutes = (operation.stopped_ns - operation.meta.created_ns) // MINUTE_NS
    return START_TIMEOUT_S + 2 * 60 * max(minutes, 0)


def end_fallback(_tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
    """Rule out a rollback, since a primary may acknowledge writes from now on."""
    if operation.restore is None or operation.rollback_cause:
        return operation
    return replace(operation, restore=replace(operation.restore, fallback=None))


def explain_members(
    state: State, operation: VolumeOperation, now_ns: int, *, needs_standbys: bool
) -> str:
    """Return what the group still lacks; "" once it works. Errors: Conflict if a member fails."""
    assert operation.restore is not None
    assert operation.group is not None
    service = state.services.get(operation.group.service_id)
    if service is None or service.is_removed or not is_replication_group(service.spec):
        raise Conflict("the replication group was removed")
    name, fallback = service.spec.Name, operation.restore.fallback
    ignored = fallback.broken_slots if fallback and operation.rollback_cause else []
    for node_id in operation.target_node_ids:
        if not is_up(state.nodes.get(node_id)):
            raise Conflict(f"{get_node_name(state, node_id)} is down")
    if (progress := assess_start(state, operation, now_ns, ignored)).has_failed:
        raise Conflict(progress.reason)
    members = list_members(state, service)
    if (primary := find_primary(members)) is None or not is_stable(primary.task, now_ns):
        return f"{name} has no primary yet"
    if not needs_standbys:
        return ""
    joined = {member.slot for member in members if has_joined(service, member)}
    slots = [s for s in operation.group.slots if s <= get_replicas(service.spec)]
    late = sorted({f"{name}.{slot}" for slot in slots if slot not in joined} - {*ignored})
    return f"waits until {late[0]} is synced" if late else progress.reason
