"""Order the operations that cannot run at once.

A prune, a check and the creation of a repository need it for themselves, and a node runs only a few
backups at a time. An operation waits only for operations with a lower sequence, so there is no
deadlock, and a new leader finds the same order.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from manager.data.repositories.core.access import Repository, load_repository
from manager.orchestrator.claims.core.consumers import State
from manager.state.objects.volume_operation import VolumeOperation
from skep.api.errors import SkepError
from skep.api.types.volume_operations import VolumeOperationKind, VolumeOperationPhase

MAX_BACKUPS_PER_NODE: Final = 2

_EXCLUSIVE_KINDS: Final = (VolumeOperationKind.PRUNE, VolumeOperationKind.CHECK)
_WRITING_KINDS: Final = (VolumeOperationKind.BACKUP, VolumeOperationKind.CLUSTER_BACKUP)


def explain_wait(state: State, operation: VolumeOperation, repository: Repository) -> str:
    """Return what an operation waits for before it may use a repository; "" if it is its turn."""
    state = state.unfiltered
    position = operation.sequence, operation.id
    earlier = [other for other in list_working(state) if (other.sequence, other.id) < position]
    may_create = repository.record is None and operation.kind in _WRITING_KINDS
    for other in select_users(state, earlier, repository):
        is_exclusive = operation.kind in _EXCLUSIVE_KINDS or other.kind in _EXCLUSIVE_KINDS
        if is_exclusive or (may_create and other.kind in _WRITING_KINDS):
            return f"waits for the {other.kind} {other.id[:12]}, which uses the same repository"
    if operation.kind is VolumeOperationKind.BACKUP and is_node_busy(
        earlier, operation.source_node_id
    ):
        return "waits for other backups on the same node"
    return ""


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


def is_node_busy(operations: list[VolumeOperation], node_id: str) -> bool:
    """Return whether these operations leave a node no room for another backup."""
    backups = (o for o in operations if o.kind is VolumeOperationKind.BACKUP)
    return sum(backup.source_node_id == node_id for backup in backups) >= MAX_BACKUPS_PER_NODE
