"""Plan `skep volume restore` for a replication group, which replaces the data of all members."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from manager.data.restores.core.doubts import check_doubts
from manager.data.restores.core.group_start import (
    MemberChange,
    check_placed,
    choose_home,
    start_group_restore,
)
from manager.data.restores.core.members import RestoreMember
from manager.data.restores.core.progress import get_restore
from manager.data.restores.core.snapshots import StoredSnapshot
from manager.data.restores.core.volumes import find_location
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.member_data import (
    MemberData,
    find_volume_member,
    list_member_data,
)
from manager.orchestrator.claims.core.placement import get_hostname
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node, NodeVolume
from manager.state.objects.restore import Restore
from manager.state.queries.node_status import get_node_name, is_up
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import Unrestricted
from skep.api.errors import Conflict
from skep.api.types.data.restores import RestorePlan, VolumeRestoreRequest


def find_restored_member(
    state: State, rights: Rights | Unrestricted, request: VolumeRestoreRequest
) -> MemberData | None:
    """Return the member whose volume a request replaces. Errors: Conflict for a partial restore."""
    location = find_location(state, request.As or request.Volume, rights)
    member = find_volume_member(state, location.name, location.owner) if location else None
    if member is not None:
        _check_request(member, request)
    return member


def _check_request(member: MemberData, request: VolumeRestoreRequest) -> None:
    name, volume = member.consumer.name, request.As or request.Volume
    if volume not in (member.replicated.values() if request.Copy else member.replicated):
        raise Conflict(
            f"{volume} belongs to the member {member.name}: restore "
            f"{', '.join(member.replicated)} to replace the data of the whole group, or let this "
            f"member clone again with `skep node recover --member {member.name}`"
        )
    subject = f"a restore of {volume} replaces the data of all members of {name}"
    if request.Only or request.Raw or (request.Node and not request.Copy):
        raise Conflict(f"{subject}: --only, --raw and --node need another name, with --as")
    if not request.Replace:
        raise Conflict(
            f"{subject}: add --replace, which keeps their present data as copies, or choose "
            "another name with --as"
        )


def plan_group_restore(
    tx: Transaction,
    request: VolumeRestoreRequest,
    named: MemberData,
    volumes: Sequence[RestoreMember],
    operation_id: str,
) -> RestorePlan:
    """Store the restore of a group; `volumes` have the data of the named member.

    Errors:  Conflict.
    """
    members = list_member_data(tx, named.service)
    check_placed(members)
    homes = [_require_home(tx, member) for member in members]
    sources: Mapping[str, StoredSnapshot | str]
    if (copy := volumes[0].copy) is not None:
        sources = _map_all_copies(tx, members, copy) or _map_seed(tx, members, named, volumes)
    else:
        sources = {v.location.name: v.stored for v in volumes if v.stored}
        sources = {name: sources[name] for name in named.replicated if name in sources}
    changes = [
        MemberChange(member, home, {v: sources[v] for v in member.volumes if v in sources})
        for member, home in zip(members, homes, strict=True)
    ]
    changes.sort(key=lambda change: not change.sources)
    restore = Restore(skips_rollback=request.NoRollback)
    plan = start_group_restore(tx, operation_id, restore, changes)
    check_doubts(tx, request, get_restore(tx.volume_operations.require(operation_id)))
    warnings = [
        f"{name} is not in the restored data, and starts empty"
        for name in changes[0].member.replicated.values()
        if name not in sources
    ]
    return replace(plan, Warnings=[*warnings, *plan.Warnings])


def check_no_members(state: State, restore: Restore) -> None:
    """Refuse to replace a member's volume apart from its group. Errors: Conflict."""
    for volume in () if restore.group else restore.volumes:
        if member := find_volume_member(state, volume.name, volume.owner):
            raise Conflict(
                f"{volume.name} belongs to the replication group {member.consumer.name}, which "
                "is restored as a whole: name that volume, once all members have a node"
            )


def _require_home(state: State, member: MemberData) -> Node:
    node, hostname = state.nodes.get(member.node_id), get_hostname(state, member.claims[0])
    subject = f"a restore needs all members of {member.consumer.name}"
    if node is None or not is_up(node):
        raise Conflict(
            f"{subject}, but {member.name} is on the lost node {hostname}: bring it back, or first "
            f"use `skep node recover {hostname}`"
        )
    try:
        return choose_home(state, member, [node])
    except Conflict as error:
        raise Conflict(f"{subject}, but {error.message}") from error


def _map_all_copies(
    state: State, members: Sequence[MemberData], first: NodeVolume
) -> dict[str, str]:
    """Return the copies that one restore has kept of all members; nothing if one is missing."""
    suffix = first.name.rpartition(".")[2]
    copies = {
        copy.copy_of: copy.name
        for member in members
        for copy in state.node_volumes.by(node=member.node_id)
        if copy.copy_of in member.volumes and copy.owner == first.owner
        if copy.name.endswith(f".{suffix}")
    }
    return copies if all(name in copies for m in members for name in m.volumes) else {}


def _map_seed(
    state: State, members: Sequence[MemberData], named: MemberData, volumes: Sequence[RestoreMember]
) -> dict[str, str]:
    """Give one member's copies to the member on their node. Errors: Conflict."""
    copies = {named.get_backup_name(v.location.name): v.copy for v in volumes if v.copy}
    first = next(iter(copies.values()))
    if (seed := next((m for m in members if m.node_id == first.node_id), None)) is None:
        hostname = get_node_name(state, first.node_id)
        raise Conflict(
            f"{first.name} is on {hostname}, which has no member of {named.consumer.name}: first "
            f"use `skep volume move {named.volumes[0]} {hostname}`"
        )
    return {own: copies[name].name for name, own in seed.replicated.items() if name in copies}
