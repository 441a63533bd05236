"""Build the operation of a backup, and choose the task that runs its commands."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from manager.data.backups.core.sets import SetMember
from manager.data.core.groups import find_group
from manager.data.core.locations import DataLocation
from manager.data.repositories.core.access import find_settings_repository
from manager.dispatcher.core.member_names import get_container_id
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.member_data import find_volume_member
from manager.services.core.backup_admission import (
    LIVE_COPY_WARNING,
    explain_group_stop,
    is_database_of,
)
from manager.services.core.backup_settings import BackupSettings
from manager.state.objects.volume_operation import BackupParameters, VolumeOperation
from manager.state.queries.node_status import get_node_name
from manager.state.queries.scopes import find_stack_scope, has_volume_access
from manager.state.queries.targets import is_target
from manager.state.queries.volume_ids import list_volume_claims
from skep.api.errors import Conflict, Unavailable
from skep.api.labels.table.backups import BACKUP_STOP
from skep.api.types.data.volume_operations import VolumeOperationKind
from skep.api.types.tasks import TaskState


def build_backup(state: State, members: Sequence[SetMember], operation_id: str) -> VolumeOperation:
    """Return the operation that backs up a set of volumes.

    Errors:  Conflict, and those of `find_settings_repository`.
    """
    owner, *_ = [_check_member(state, member) for member in members]
    stopped = [member.location for member in members if member.settings.stops]
    first, *others = [
        BackupParameters(
            service_name=settings.service_name,
            slot=settings.slot,
            dump=settings.dump,
            before=settings.before,
            after=settings.after,
            is_live=bool(stopped) and not settings.stops,
        )
        for settings in (member.settings for member in members)
    ]
    repository = find_settings_repository(state, replace(members[0].settings, owner=owner))
    return VolumeOperation(
        id=operation_id,
        kind=VolumeOperationKind.BACKUP,
        owner=owner,
        volumes=[member.location.name for member in members],
        claim_ids=[*dict.fromkeys(claim.id for location in stopped for claim in location.claims)],
        source_node_id=members[0].location.node_id,
        repository=repository.secret,
        backup=first,
        other_backups=others,
    )


def _check_member(state: State, member: SetMember) -> str:
    """Check that a volume can be backed up; return its snapshot's owner. Errors: Conflict."""
    settings, location = member.settings, member.location
    name, owner = location.name, location.owner
    if any(claim.has_unready_copy for claim in list_volume_claims(state, name, owner)):
        raise Conflict(f"the data copy in {name} is not ready: deploy its stack first")
    # The snapshot's owner can read it, so a stack gets an unowned volume only if it may mount it.
    if not owner and has_volume_access(state, settings.owner, name, ""):
        owner = settings.owner
    if settings.service_name and (
        find_stack_scope(state, owner) is not find_stack_scope(state, settings.owner)
    ):
        raise Conflict(f"another scope backs up a volume named {name}: use another name")
    if settings.stops and (replica := find_volume_member(state, name, location.owner)):
        raise Conflict(explain_group_stop(state, replica.service.spec))
    if settings.stops and not location.claims:
        raise Conflict(
            f"the label {BACKUP_STOP} needs a volume with a home: run `skep volume adopt {name}`"
        )
    return owner


def list_live_copy_warnings(
    state: State, settings: BackupSettings, location: DataLocation
) -> list[str]:
    """Return a warning if a backup would copy the files of a running database."""
    if not settings.copies_live_files:
        return []
    slots = find_group(state, location).slots
    names = {slot.name for slot in slots if is_database_of(slot, location.name)}
    is_running = any(
        task.status.State == TaskState.RUNNING
        for name in names
        if (service := state.services.find(name=name))
        for task in state.tasks.by(service=service.id)
    )
    return [f"warning: volume {location.name}: {LIVE_COPY_WARNING}"] if is_running else []


def find_command_container(state: State, operation: VolumeOperation, volume: str) -> str:
    """Return the container in which a backup runs its commands; "" if the service is stopped.

    Errors:  Unavailable while the service should run, but has no healthy task at the volume.
    """
    name, slot = operation.backups[volume].service_name, operation.backups[volume].slot
    return find_service_container(state, name, slot, operation.source_node_id)


def find_service_container(state: State, name: str, slot: int, node_id: str) -> str:
    """As `find_command_container`, for a service's slot on a node. Slot 0 stands for any."""
    service = state.services.find(name=name)
    tasks = [] if service is None else state.tasks.by(service=service.id)
    tasks = [task for task in tasks if slot in (0, task.slot)]
    healthy = [t for t in tasks if is_target(t) and t.node_id == node_id]
    if healthy:
        return get_container_id(min(healthy, key=lambda task: (task.running_ns, task.id)))
    replicated = None if service is None else service.spec.Mode.Replicated
    is_scaled_down = service is None or bool(replicated and replicated.Replicas == 0)
    if is_scaled_down and all(task.status.State > TaskState.RUNNING for task in tasks):
        return ""
    raise Unavailable(
        f"the backup's commands need a healthy task of {name} on "
        f"{get_node_name(state, node_id)}: see `docker service ps {name}`"
    )
