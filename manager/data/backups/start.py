"""Start backups, checks and prunes on a user's request, and reset a repository."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.data.backups.core.members import locate_backup_source
from manager.data.backups.core.plan import build_backup, list_live_copy_warnings
from manager.data.backups.core.sets import SetMember, find_backup_set
from manager.data.core.groups import index_slots
from manager.data.operations.core.machine import start_operation
from manager.data.operations.queries import render_operation
from manager.data.repositories.core.access import (
    Repository,
    find_named_repository,
    get_swarm_repository_name,
)
from manager.data.repositories.core.queue import list_working, select_users
from manager.data.repositories.core.records import forget_repository
from manager.routing.env import ClusterEnv
from manager.services.core.backup_settings import find_backup_settings, list_backup_settings
from manager.state.core.transaction import Transaction
from manager.state.objects.volume_operation import VolumeOperation
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Conflict, InvalidArgument
from skep.api.ids import new_object_id
from skep.api.types.data.backups import BackupRequest, CheckRequest, ResetRequest, ResetResponse
from skep.api.types.data.volume_operations import VolumeOperationKind as Kind
from skep.api.types.data.volume_operations import VolumeOperationStatus

_MAX_VOLUMES: Final = 100


async def back_up_volumes(env: ClusterEnv, request: BackupRequest) -> list[VolumeOperationStatus]:
    """Start the backups of all of the volumes' sets, or none.

    Errors:  InvalidArgument, NotFound, Conflict, PermissionDenied.
    """
    if not 0 < len(request.Volumes) <= _MAX_VOLUMES:
        raise InvalidArgument(f"name from 1 to {_MAX_VOLUMES} volumes")

    def change(tx: Transaction) -> list[VolumeOperationStatus]:
        statuses: list[VolumeOperationStatus] = []
        labelled, index = list_backup_settings(tx), index_slots(tx)
        for name in request.Volumes:
            location = locate_backup_source(tx, name, env.rights)
            if env.rights is not UNRESTRICTED:  # before an error can name another scope's secret
                env.rights.require("update", "claim", location.owner, name)
            if any(location.name in status.Volumes for status in statuses):
                continue
            first = SetMember(find_backup_settings(tx, location.name, location.owner), location)
            members = find_backup_set(tx, first, labelled, index, request.Volumes)
            notes = [
                warning
                for member in members
                for warning in list_live_copy_warnings(tx, member.settings, member.location)
            ]
            backup = replace(
                build_backup(tx, members, new_object_id()),
                notes=notes,
                accepts_size=request.AcceptSize,
            )
            statuses.append(render_operation(tx, start_operation(tx, backup)))
        return statuses

    return await env.store.update(change)


async def check_repositories(env: ClusterEnv, request: CheckRequest) -> list[VolumeOperationStatus]:
    """Start the check of one repository, or of all that the user may check.

    Errors:  InvalidArgument, NotFound, Conflict, PermissionDenied.
    """

    def change(tx: Transaction) -> list[VolumeOperationStatus]:
        names = [request.Repository] if request.Repository else _list_own_repositories(env, tx)
        kinds = [Kind.PRUNE, Kind.CHECK] if request.Prune else [Kind.CHECK]
        operations = []
        for repository in (_find_own_repository(env, tx, name) for name in names):
            for other in select_users(tx, list_working(tx), repository):
                if other.kind in kinds and other.repository == repository.secret:
                    raise Conflict(
                        f"the {other.title} is in progress: see `skep volume operations`"
                    )
            # Operations of one transaction run in the order of their ids.
            operations += [
                VolumeOperation(
                    id=operation_id,
                    kind=kind,
                    owner=repository.owner,
                    repository=repository.secret,
                    reads_all_data=request.ReadAllData,
                )
                for kind, operation_id in zip(
                    kinds, sorted(new_object_id() for _ in kinds), strict=True
                )
            ]
        return [render_operation(tx, start_operation(tx, operation)) for operation in operations]

    return await env.store.update(change)


async def reset_repository(env: ClusterEnv, request: ResetRequest) -> ResetResponse:
    """Forget a repository that was emptied or replaced. Nothing in it is deleted.

    Errors:  InvalidArgument, NotFound, Conflict, PermissionDenied.
    """
    if not request.Repository:
        raise InvalidArgument("name the secret of the repository to reset")

    def change(tx: Transaction) -> ResetResponse:
        repository = _find_own_repository(env, tx, request.Repository)
        # A trial only reads, and its result does not count once the backup is forgotten.
        if any(repository.secret in o.repositories and not o.trial for o in list_working(tx)):
            raise Conflict(
                f"the repository {repository.secret} is in use: wait for the operations in "
                "`skep volume operations`, or cancel them"
            )
        return ResetResponse(Volumes=[*filter(None, forget_repository(tx, repository.secret))])

    return await env.store.update(change)


def _find_own_repository(env: ClusterEnv, tx: Transaction, name: str) -> Repository:
    """Return a repository that the user may manage. All may write to the swarm's, but not that."""
    repository = find_named_repository(tx, env.rights, name)
    if env.rights is not UNRESTRICTED:
        is_shared = repository.secret == get_swarm_repository_name(tx)
        env.rights.require("update", "claim", "" if is_shared else repository.owner, name)
    return repository


def _list_own_repositories(env: ClusterEnv, tx: Transaction) -> list[str]:
    names = [
        record.secret
        for record in tx.backup_repositories
        if env.rights is UNRESTRICTED or env.rights.allows("update", "claim", record.owner)
    ]
    if not names:
        raise InvalidArgument(
            "no repository of yours has a backup yet: name its secret, or run `skep volume backup`"
            + ("" if env.rights is UNRESTRICTED else "; only administrators check the swarm's")
        )
    return sorted(names)
