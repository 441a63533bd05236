"""Decide when a copy waits. The work of its source always goes first."""

from __future__ import annotations

from manager.data.stack_copies.core.source import get_origin
from manager.data.stack_copies.core.volumes import map_volumes
from manager.data.standby.core.passes import is_migrating
from manager.orchestrator.claims.core.consumers import State
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.data_copies import list_unready_claims, map_awaited_copies
from manager.state.queries.stacks import list_services
from manager.state.queries.volume_ids import list_volume_operations
from skep.api.errors import Conflict
from skep.api.types.data.volume_operations import VolumeOperationPhase


def explain_busy_source(state: State, operation: VolumeOperation) -> str:
    """Return the source's work for which a read waits or ends; "" if there is none.

    Errors:  Conflict for a volume without a service, which could be deleted during the read.
    """
    origin = get_origin(operation)
    mounted = map_volumes(state, origin.stack, (s.spec for s in list_services(state, origin.stack)))
    for name in origin.volumes:
        if name not in mounted:
            raise Conflict(f"{origin.stack} no longer mounts {name}")
        for other in list_volume_operations(state, name, origin.stack):
            # On the node, a backup would wait for the dump.
            if other.is_active and (_is_switching(other) or (origin.is_dump and other.backup)):
                return f"waits for the {other.title}"
    if is_migrating(state, origin.stack):
        return f"waits for the jobs of a deploy of {origin.stack}"
    return ""


def _is_switching(operation: VolumeOperation) -> bool:
    """Return whether an operation has stopped its tasks, or may still roll back."""
    is_starting = operation.phase is VolumeOperationPhase.STARTING and not operation.is_clone
    return operation.holds_claims or (is_starting and bool(operation.claim_ids))


def explain_wait(state: State, operation: VolumeOperation) -> str:
    """Return why a copy must not read its source yet; "" if it may. Errors: Conflict."""
    return explain_busy_source(state, operation) or _explain_turn(state, operation)


def _explain_turn(state: State, operation: VolumeOperation) -> str:
    own = get_origin(operation)
    for other in state.volume_operations.scan():
        origin = other.origin
        if not (origin and origin.is_dump and other.is_active) or origin.time_ns:
            continue
        # Files come last, so that the copy has each file that a row refers to.
        if not own.is_dump and other.owner == operation.owner:
            return f"waits for the dump of {origin.volumes[0]}"
        # In the node's queue, all of them would go before the dump of the source's standby copy.
        is_same = origin.stack == own.stack and not {*origin.volumes}.isdisjoint(own.volumes)
        if is_same and other.sequence < operation.sequence:
            return f"waits for another copy of {origin.volumes[0]}"
    return ""


def explain_late_install(state: State, operation: VolumeOperation) -> str:
    """Return the load that files wait for. If it fails, the next dump would be newer than they."""
    if get_origin(operation).is_dump:
        return ""
    copies = map_awaited_copies(state, operation.owner).values()
    loaded = {volume.name for copy in copies for volume in copy.volumes if volume.load}
    unfilled = {c.source for c in list_unready_claims(state, operation.owner) if c.is_unfilled}
    return f"waits for the load of {min(loaded & unfilled)}" if loaded & unfilled else ""
