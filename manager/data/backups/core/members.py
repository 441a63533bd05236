"""Back up a replication group once: from a current member, under the names of slot 1."""

from __future__ import annotations

from msgspec.structs import replace

from manager.data.core.locations import DataLocation, UnknownVolume, locate_data, may_list
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.member_data import (
    MemberData,
    find_current_member,
    find_volume_member,
    iter_all_members,
    list_member_data,
)
from manager.state.objects.volume_operation import VolumeOperation
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import Conflict, Unavailable


def locate_backup_source(
    state: State, name: str, rights: Rights | Unrestricted = UNRESTRICTED, owner: str | None = None
) -> DataLocation:
    """As `locate_data`, but a member's volume stands for its group's data, on a current member."""
    try:
        location = locate_data(state, name, rights, owner)
    except (UnknownVolume, Conflict):
        # A member that was released has no home until it finds a node.
        members = (
            member
            for member in iter_all_members(state.unfiltered)
            if name in member.volumes and not member.claims
            if owner in (None, member.consumer.stack) and may_list(rights, member.consumer.stack)
        )
        if (homeless := next(members, None)) is None:
            raise
        return _locate_group(state, homeless, name)
    member = find_volume_member(state, name, location.owner)
    return location if member is None else _locate_group(state, member, name)


def _locate_group(state: State, member: MemberData, volume: str) -> DataLocation:
    if not (name := member.get_backup_name(volume)):
        raise Conflict(
            f"{volume} has only the state of the member {member.name}, which no restore can use: "
            f"the group's data is backed up as {', '.join(member.replicated)}"
        )
    current = find_current_member(state, member.service)
    node_id = current.task.node_id if current else member.node_id
    return DataLocation(name=name, owner=member.consumer.stack, node_id=node_id, claims=[])


def choose_source(state: State, operation: VolumeOperation) -> VolumeOperation:
    """Point a group's backup at a current member. Errors: Unavailable if there is none."""
    member = find_volume_member(state, operation.volumes[0], operation.owner)
    if member is None or operation.is_backed_up:
        return operation
    name = member.consumer.name
    if (current := find_current_member(state, member.service)) is None:
        raise Unavailable(f"no member of {name} is known to have current data: see `skep status`")
    parts, node_id = operation.backups.values(), current.task.node_id
    if operation.source_node_id == node_id and all(part.slot == current.slot for part in parts):
        return operation
    # All snapshots of a set come from one member.
    first, *others = (replace(part, slot=current.slot, time_ns=0, result=None) for part in parts)
    return replace(operation, source_node_id=node_id, backup=first, other_backups=others)


def find_source_volume(state: State, operation: VolumeOperation, volume: str) -> str:
    """Return the chosen member's name for a volume; "" outside a group. Errors: Unavailable."""
    if (first := find_volume_member(state, volume, operation.owner)) is None:
        return ""
    for member in list_member_data(state, first.service):
        if member.slot == operation.backups[volume].slot and volume in member.replicated:
            return member.replicated[volume]
    raise Unavailable(f"the members of {first.consumer.name} have changed")
