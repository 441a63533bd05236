"""Build the operation that upgrades a database."""

from __future__ import annotations

from msgspec.structs import replace

from manager.data.core.groups import DataGroup
from manager.data.restores.core.group_start import check_placed, to_data_group
from manager.data.restores.core.volumes import check_no_other_users, define_volume
from manager.orchestrator.claims.core.consumers import (
    State,
    get_service_consumer,
    list_consumer_claims,
)
from manager.orchestrator.claims.core.member_data import list_member_data
from manager.state.objects.major_upgrade import MajorUpgrade
from manager.state.objects.owners import get_owner
from manager.state.objects.restore import DumpLoad, GroupRestore, Restore, RestoredVolume
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.mounts import SourceExpander, list_mounts
from manager.state.queries.node_status import is_up
from manager.state.queries.replication import find_primary, is_replication_group, list_members
from manager.state.queries.targets import is_target
from skep.api.errors import Conflict
from skep.api.mount_targets import clean_target
from skep.api.recipes.declared import find_database
from skep.api.types.data.volume_operations import VolumeOperationKind


def require_server(state: State, service: Service) -> Task:
    """Return the task that has all commits: the server, or a group's primary. Errors: Conflict."""
    if not is_replication_group(service.spec):
        tasks = [*filter(is_target, state.tasks.by(service=service.id))]
        if len(tasks) != 1 or not is_up(state.nodes.get(tasks[0].node_id)):
            raise Conflict("an upgrade needs one healthy task of the old version")
        return tasks[0]
    members = list_members(state, service)
    primary = find_primary(members)
    homes = [state.nodes.get(member.node_id) for member in list_member_data(state, service)]
    if primary is None or not all(map(is_up, homes)):
        raise Conflict(
            "an upgrade needs a primary of the old version, and the nodes of all members"
        )
    return primary.task


def build_operation(state: State, operation_id: str, upgrade: MajorUpgrade) -> VolumeOperation:
    """Return the restore that replaces a database's volumes. Errors: Conflict."""
    service, server = upgrade.old, require_server(state, upgrade.old)
    loads = _map_loads(upgrade, server.slot)
    build = _build_group_restore if is_replication_group(service.spec) else _build_restore
    restore, data = build(state, service, server, loads)
    if unclaimed := loads.keys() - {name for claim in data.claims for name in claim.volumes}:
        raise Conflict(f"the volume {min(unclaimed)} has no home: run `skep volume adopt`")
    return VolumeOperation(
        id=operation_id,
        kind=VolumeOperationKind.RESTORE,
        owner=get_owner(service),
        volumes=[volume.name for volume in restore.volumes],
        claim_ids=[claim.id for claim in data.claims],
        source_node_id=server.node_id,
        target_node_id=server.node_id,
        is_for_deploy=True,
        restore=restore,
        upgrade=upgrade,
    )


def _map_loads(upgrade: MajorUpgrade, slot: int) -> dict[str, DumpLoad]:
    """Return the load of each of a slot's volumes with the database's files."""
    spec = upgrade.new.spec
    database, expander = (
        find_database(spec.TaskTemplate, spec.Labels),
        SourceExpander(spec.Name, spec.Labels),
    )
    assert database is not None
    return {
        expander.expand(mount.Source or "", slot): DumpLoad(
            service_id=upgrade.new.id, slot=slot, target=target, command=database.build_load()
        )
        for mount in list_mounts(spec.TaskTemplate)
        if (target := clean_target(mount.Target)) in upgrade.plan.targets
    }


def _build_restore(
    state: State, service: Service, server: Task, loads: dict[str, DumpLoad]
) -> tuple[Restore, DataGroup]:
    consumer = get_service_consumer(state, service)
    slots = [consumer.in_slot(server.slot)] if consumer else []
    claims = [claim for slot in slots for claim in list_consumer_claims(state, slot)]
    data = DataGroup(
        node_id=server.node_id, sources=[*loads], slots=slots, claims=claims, unclaimed={}
    )
    return Restore(volumes=_define_volumes(state, service, data, loads)), data


def _build_group_restore(
    state: State, service: Service, server: Task, loads: dict[str, DumpLoad]
) -> tuple[Restore, DataGroup]:
    """Load into the primary's volume, and empty all others, so that a new group forms on it."""
    members = sorted(list_member_data(state, service), key=lambda m: m.slot != server.slot)
    check_placed(members)
    volumes = [
        replace(volume, node_id=member.node_id)
        for member in members
        for volume in _define_volumes(state, service, to_data_group([member]), loads)
    ]
    group = GroupRestore(
        service_id=service.id,
        slots=sorted(member.slot for member in members),
        homes={claim.id: member.node_id for member in members for claim in member.claims},
        is_whole=True,
        subjects=[*members[0].replicated],
    )
    return Restore(volumes=volumes, group=group), to_data_group(members)


def _define_volumes(
    state: State, service: Service, data: DataGroup, loads: dict[str, DumpLoad]
) -> list[RestoredVolume]:
    check_no_other_users(state, data.node_id, data.sources)
    volumes = (define_volume(state, name, get_owner(service), data, None) for name in data.sources)
    return [replace(volume, load=loads.get(volume.name), may_replace=True) for volume in volumes]
