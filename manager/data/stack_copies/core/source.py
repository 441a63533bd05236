"""Find the node and the task from which a copy reads. Both may change between its attempts."""

from __future__ import annotations

from msgspec import Struct

from manager.data.backups.core.members import locate_backup_source
from manager.data.backups.core.plan import find_service_container
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.member_data import (
    find_current_member,
    find_volume_member,
    list_member_data,
)
from manager.services.core.backup_settings import BackupSettings, find_backup_settings
from manager.state.objects.node import Node
from manager.state.objects.restore import CopyOrigin
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.databases import find_service_database
from manager.state.queries.node_release import has_engine_0_5
from manager.state.queries.node_status import is_up
from manager.state.queries.volume_ids import (
    find_volume_owner,
    list_volume_claims,
)
from skep.api.errors import Conflict, Unavailable
from skep.api.recipes.declared import DeclaredDatabase
from skep.api.types.data.volume_steps import StageDump


class SourceVolume(Struct, frozen=True):
    """A volume with current data. In a replication group, it is that of the member in `slot`."""

    name: str
    node: Node
    slot: int = 0


def locate_source(state: State, stack: str, name: str) -> SourceVolume:
    """Return where to read a stack's volume. Errors: UnknownVolume, Conflict, Unavailable."""
    node_id, slot = locate_backup_source(state, name, owner=stack).node_id, 0
    if any(claim.has_unready_copy for claim in list_volume_claims(state, name, stack)):
        raise Conflict(f"{name} is itself an unfinished copy: deploy {stack} first")
    # The right to copy a stack does not extend to the volumes of others that it mounts.
    if find_volume_owner(state, name, stack) not in (stack, None):
        raise Conflict(f"{stack} mounts {name}, but does not own it")
    if first := find_volume_member(state, name, stack):
        current = find_current_member(state, first.service)
        names = {m.slot: m.replicated[name] for m in list_member_data(state, first.service)}
        if current is None or current.slot not in names:
            raise Unavailable(f"no member of {first.consumer.name} is known to have current data")
        name, slot = names[current.slot], current.slot
    node = state.nodes.get(node_id)
    if node is None or not is_up(node):
        raise Unavailable(f"the node of {name} is down")
    if not has_engine_0_5(node):
        raise Conflict(f"{node.display_name} has {name}, and runs a release before 0.5.0")
    return SourceVolume(name, node, slot)


def find_recipe(state: State, settings: BackupSettings) -> DeclaredDatabase | None:
    """Return a volume's declared database, unless a label replaces its dump or its load."""
    service = state.services.find(name=settings.service_name) if settings.load else None
    database = find_service_database(state, service.spec) if service else None
    if database is None or settings.load != database.build_load():
        return None
    return database if settings.dump in ("", database.build_dump()) else None


def find_dump_container(state: State, settings: BackupSettings, source: SourceVolume) -> str:
    """Return the container that dumps a volume. Errors: Conflict, Unavailable."""
    name, slot = settings.service_name, source.slot or settings.slot
    try:
        container_id = find_service_container(state, name, slot, source.node.id)
    except Unavailable as error:
        raise Unavailable(f"the dump needs a healthy task of {name}") from error
    if not container_id:
        raise Conflict(f"the dump needs a task of {name}, which has no replicas")
    return container_id


def build_dump(state: State, operation: VolumeOperation, source: SourceVolume) -> StageDump:
    """Return the step that stages a dump after the new volumes. Errors: Conflict, Unavailable."""
    origin = get_origin(operation)
    settings = find_backup_settings(state, origin.volumes[0], origin.stack)
    command = settings.dump
    if origin.omits_passwords:
        database = find_recipe(state, settings)
        command = database.build_copy_dump() if database and command else ""
    if not command:
        raise Conflict(f"the dump of {settings.volume} has changed since the plan: deploy again")
    return StageDump(
        OperationID=operation.id,
        Index=len(operation.volumes),
        Owner=operation.owner if source.node.id == operation.target_node_id else origin.stack,
        ContainerID=find_dump_container(state, settings, source),
        Dump=command,
        Before=settings.before,
        After=settings.after,
    )


def get_origin(operation: VolumeOperation) -> CopyOrigin:
    """Return the source of an operation that is a data copy."""
    assert operation.origin is not None
    return operation.origin
