"""Order the operations that cannot run at once.

    a restore         waits only for a prune that has begun
    a backup          waits for a check or prune that has begun, and for a place on its node
    a check or prune  waits for restores, and for all operations that are earlier or have begun

A backup also lets an earlier check or prune go first, so that overlapping backups cannot starve it.
It passes one that waits for anything that a team can prolong, such as a dump.

There is no deadlock: apart from restores, an operation waits only for those that have begun or have
a lower sequence. The turns are not stored, because a new leader starts every step again.
"""

from __future__ import annotations

from collections.abc import Container
from contextlib import suppress
from typing import Final

from manager.data.repositories.core.access import Repository, load_repository
from manager.orchestrator.claims.core.consumers import State
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.scopes import find_stack_scope
from skep.api.errors import SkepError
from skep.api.types.data.volume_operations import VolumeOperationKind, VolumeOperationPhase

MAX_BACKUPS_PER_NODE: Final = 2

_EXCLUSIVE_KINDS: Final = (VolumeOperationKind.PRUNE, VolumeOperationKind.CHECK)
_WRITING_KINDS: Final = (VolumeOperationKind.BACKUP, VolumeOperationKind.CLUSTER_BACKUP)


def explain_wait(
    state: State, operation: VolumeOperation, repository: Repository, turns: Container[str]
) -> str:
    """Return what an operation waits for before it may use a repository; "" if it is its turn.

    turns:  the ids of the operations to which this leader has given their turn.
    """
    state = state.unfiltered
    others = [other for other in list_working(state) if other.id != operation.id]
    users = select_users(state, others, repository)
    begun = {o.id for o in users if o.id in turns or o.phase is not VolumeOperationPhase.PREPARING}
    blockers = _list_blockers(operation, users, begun)
    if _may_create(state, operation):
        blockers += [other for other in users if other.id in begun and _may_create(state, other)]
    if blockers:
        other = min(blockers, key=lambda blocker: (blocker.sequence, blocker.id))
        return f"waits for the {other.kind} {other.id[:12]}, which uses the same repository"
    earlier = [other for other in others if _is_earlier(other, operation)]
    if operation.kind is VolumeOperationKind.BACKUP and is_node_busy(
        state, earlier, operation.source_node_id, operation.owner
    ):
        return "waits for other backups on the same node"
    return ""


def _list_blockers(
    operation: VolumeOperation, users: list[VolumeOperation], begun: Container[str]
) -> list[VolumeOperation]:
    """Return the users of an operation's repository that go before it."""
    if operation.kind is VolumeOperationKind.RESTORE:  # it takes no lock, and a check only reads
        return [o for o in users if o.kind is VolumeOperationKind.PRUNE and o.id in begun]
    if operation.kind in _EXCLUSIVE_KINDS:
        return [
            o
            for o in users
            if o.id in begun or o.kind is VolumeOperationKind.RESTORE or _is_earlier(o, operation)
        ]
    return [
        o
        for o in users
        if o.kind in _EXCLUSIVE_KINDS
        and (o.id in begun or (_is_earlier(o, operation) and _is_next(o, users, begun)))
    ]


def _is_next(upkeep: VolumeOperation, users: list[VolumeOperation], begun: Container[str]) -> bool:
    """Return whether a check or a prune waits for nothing but restic."""
    return all(
        other.kind in _EXCLUSIVE_KINDS or (other.id in begun and _is_plain_copy(other))
        for other in _list_blockers(upkeep, users, begun)
    )


def _is_plain_copy(operation: VolumeOperation) -> bool:
    """Return whether an operation is a backup that waits for no command and no task."""
    has_commands = any(backup.has_commands for backup in operation.backups.values())
    return operation.kind in _WRITING_KINDS and not (has_commands or operation.claim_ids)


def _may_create(state: State, operation: VolumeOperation) -> bool:
    """Return whether an operation writes to a repository that may not exist yet."""
    if operation.kind in _WRITING_KINDS:
        with suppress(SkepError):  # that operation fails by itself
            return load_repository(state, operation.repository).record is None
    return False


def _is_earlier(operation: VolumeOperation, other: VolumeOperation) -> bool:
    return (operation.sequence, operation.id) < (other.sequence, other.id)


def list_working(state: State) -> list[VolumeOperation]:
    """Return the operations that may still take steps."""
    return [
        operation
        for operation in state.volume_operations.scan()
        if operation.is_active and operation.phase is not VolumeOperationPhase.STARTING
    ]


def select_users(
    state: State, operations: list[VolumeOperation], repository: Repository
) -> list[VolumeOperation]:
    """Return the operations that use a repository, also through another secret."""
    names = {repository.secret}
    for name in {name for operation in operations for name in operation.repositories} - names:
        with suppress(SkepError):  # that operation fails by itself
            if load_repository(state, name).address_digest == repository.address_digest:
                names.add(name)
    return [operation for operation in operations if not names.isdisjoint(operation.repositories)]


def is_node_busy(state: State, operations: list[VolumeOperation], node_id: str, stack: str) -> bool:
    """Return whether these operations leave a node no room for a stack's backup.

    Each scope may run one backup on a full node, so that other scopes' dumps cannot keep it out.
    """
    backups = (o for o in operations if o.kind is VolumeOperationKind.BACKUP)
    owners = [backup.owner for backup in backups if backup.source_node_id == node_id]
    scope = find_stack_scope(state, stack)
    return len(owners) >= MAX_BACKUPS_PER_NODE and any(
        find_stack_scope(state, owner) is scope for owner in owners
    )
