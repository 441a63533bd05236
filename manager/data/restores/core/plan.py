"""Plan the restore of a volume and its set, refuse a bad one, and store it as an operation."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from manager.data.core.copies import explain_other_version
from manager.data.core.groups import DataGroup, find_group
from manager.data.core.locations import DataLocation
from manager.data.core.targets import Demand, choose_node, map_architectures
from manager.data.operations.core.machine import find_conflict
from manager.data.restores.core.doubts import check_doubts
from manager.data.restores.core.group_restore import (
    check_no_members,
    find_restored_member,
    plan_group_restore,
)
from manager.data.restores.core.members import RestoreMember, choose_members
from manager.data.restores.core.snapshots import StoredSnapshot
from manager.data.restores.core.start import start_restore
from manager.data.restores.core.volumes import (
    check_no_other_users,
    define_volume,
    list_loaders,
)
from manager.inventory.core.locations import has_volume
from manager.orchestrator.claims.core.consumers import State, dedupe_claims
from manager.state.core.additions import FIELDS
from manager.state.core.tables import NODES
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node, NodeVolume, node_volume_id
from manager.state.objects.restore import Restore, RestoredVolume
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import get_node_name, is_down_but_serving, is_up
from manager.state.queries.volume_ids import list_volume_copies
from manager.state.queries.volume_operations import VolumeBusy
from manager.state.refs import resolve
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import Unrestricted
from skep.api.errors import Conflict, InvalidArgument
from skep.api.types.data.restores import RestorePlan, VolumeRestoreRequest
from skep.api.types.data.volume_operations import VolumeOperationKind
from skep.api.types.data.volume_steps import STAGING_PREFIX, STANDBY_PREFIX
from skep.process.times import from_api_time

_NAME: Final = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}")
_ID_PREFIX: Final = re.compile(r"[a-z0-9]{0,64}")


def check_volume_name(name: str) -> None:
    """Refuse a name that no restored volume can have. Errors: InvalidArgument."""
    if not _NAME.fullmatch(name) or name.startswith((STAGING_PREFIX, STANDBY_PREFIX)):
        raise InvalidArgument(
            f"{name[:64]!r} is not a volume's name: use 2 to 255 letters, digits and the signs _.-"
        )


def check_request(request: VolumeRestoreRequest) -> None:
    """Refuse a request with malformed or contradictory parts. Errors: InvalidArgument."""
    for name in (request.Volume, *filter(None, (request.As, request.Copy))):
        check_volume_name(name)
    if sum(map(bool, (request.At, request.Snapshot, request.Copy))) > 1:
        raise InvalidArgument("choose the data with only one of --at, --snapshot and --from-copy")
    if request.Copy and (request.Repository or request.Cluster or request.Raw):
        raise InvalidArgument(
            "--from-copy reads no repository: omit --repository, --cluster, --raw"
        )
    if request.At and not from_api_time(request.At):
        raise InvalidArgument(f"{request.At[:64]!r} is not a time in RFC 3339")
    for text in (request.Snapshot, request.Cluster):
        if not _ID_PREFIX.fullmatch(text):
            raise InvalidArgument(f"{text[:64]!r} is not an id: see `skep volume backups`")
    if request.Raw and (request.As in ("", request.Volume) or request.Replace):
        raise InvalidArgument("--raw puts the dump into a new volume: add --as NAME, not --replace")


def plan_restore(
    tx: Transaction,
    rights: Rights | Unrestricted,
    request: VolumeRestoreRequest,
    snapshots: Sequence[StoredSnapshot],
    operation_id: str,
) -> RestorePlan:
    """Store the restore of a volume. `snapshots` are those that the user may read.

    Errors:  NotFound, InvalidArgument, Conflict, PermissionDenied.
    """
    replica = find_restored_member(tx, rights, request)
    members, warnings = choose_members(
        tx, rights, request, snapshots, is_replicated=replica is not None
    )
    versions = (explain_other_version(tx, member.copy) for member in members if member.copy)
    warnings = [*warnings, *filter(None, versions)]
    if replica is not None:
        plan = plan_group_restore(tx, request, replica, members, operation_id)
        return replace(plan, Warnings=[*warnings, *plan.Warnings])
    group, volumes = _find_common_group(tx, members), []
    for member in members:
        name, owner = member.location.name, member.location.owner
        check_volume_name(name)
        _check_target(tx, request, member.location, group, member.stored)
        volume = define_volume(tx, name, owner, group, member.stored, is_raw=request.Raw)
        copy_name = member.copy.name if member.copy else ""
        volumes.append(replace(volume, copy=copy_name, may_replace=request.Replace))
    node = _choose_target(tx, request, group, volumes, members[0].copy)
    for member in members:
        _check_replacement(tx, request, member.location, node)
    home = tx.nodes.get(group.node_id)
    restore = Restore(
        volumes=volumes,
        recovered_node="" if home is None or is_up(home) else home.display_name,
        skips_rollback=request.NoRollback and tx.schema >= FIELDS[Restore]["skips_rollback"],
    )
    check_doubts(tx, request, restore)
    check_no_members(tx, restore)
    names = [volume.name for volume in volumes]
    plan = start_restore(tx, operation_id, restore, _narrow(group, names), node)
    return replace(plan, Warnings=[*warnings, *plan.Warnings])


def _find_common_group(state: State, members: Sequence[RestoreMember]) -> DataGroup:
    """Return one group with all volumes, even if no service ties them now. Errors: Conflict."""
    placed = {m.location.node_id: m.location.name for m in members if m.location.node_id}
    if len(placed) > 1:
        raise Conflict(
            f"{' and '.join(placed.values())} belong to one set, but are on different nodes now: "
            "restore each with --only"
        )
    group = find_group(state, members[0].location)
    for location in (member.location for member in members[1:]):
        if location.name not in group.sources:
            other = find_group(state, location)
            if other.slots:
                raise Conflict(
                    f"{location.name} belongs to the same set, but now serves "
                    f"{other.slots[0].name}: --only leaves it out"
                )
            claims = dedupe_claims([*group.claims, *other.claims])
            group = replace(group, sources=[*group.sources, *other.sources], claims=claims)
    return replace(group, node_id=next(iter(placed), ""))


def _check_replacement(
    state: State, request: VolumeRestoreRequest, location: DataLocation, target: Node
) -> None:
    replaced_ids = _list_replaced(state, location, target)
    if replaced_ids and not request.Replace:
        raise Conflict(
            f"the volume {location.name} exists on {get_node_name(state, replaced_ids[0])}: "
            + ("" if request.Raw else "add --replace, which keeps its present data as a copy, or ")
            + "choose another name with --as"
        )
    for node_id in replaced_ids:
        check_no_other_users(state, node_id, [location.name])


def _check_target(
    state: State,
    request: VolumeRestoreRequest,
    location: DataLocation,
    group: DataGroup,
    stored: StoredSnapshot | None,
) -> None:
    name, home = location.name, state.nodes.get(location.node_id)
    probe = VolumeOperation(
        id="",
        kind=VolumeOperationKind.RESTORE,
        owner=location.owner,
        volumes=[name],
        source_node_id=group.node_id,
    )
    if (other := find_conflict(state, probe)) is not None:
        raise VolumeBusy(other)
    if any(copy.copy_of for copy in list_volume_copies(state, name, location.owner)):
        raise Conflict(
            f"{name} is a kept copy: use `skep volume restore VOLUME --from-copy {name}`"
        )
    if request.Raw and stored is not None and not stored.snapshot.IsDump:
        raise InvalidArgument(f"the snapshot {stored.short_id} holds files, not a dump: omit --raw")
    if request.Raw and group.slots:
        raise Conflict(f"{group.slots[0].name} mounts {name}: choose another name with --as")
    if home is not None and is_down_but_serving(home):
        raise Conflict(
            f"{home.display_name} is down, but its containers still run, and may write to {name}: "
            f"start its daemon, or see `skep node recover {home.display_name} --dry-run`"
        )


def _choose_target(
    state: State,
    request: VolumeRestoreRequest,
    group: DataGroup,
    volumes: Sequence[RestoredVolume],
    copy: NodeVolume | None,
) -> Node:
    ref = request.Node if copy is None else copy.node_id
    named = resolve(NODES, state.nodes, ref) if ref else None
    names = [volume.name for volume in volumes]
    node = _find_sibling_node(state, names, group, named) or named
    home = state.nodes.get(group.node_id)
    node = node or (home if is_up(home) else None)
    demand = Demand(
        volumes=names,
        owner=volumes[0].owner,
        source_id=group.node_id,
        slots=group.slots,
        loaders=list_loaders(state, volumes),
        architectures=map_architectures(volumes),
    )
    try:
        return choose_node(state, demand, [*state.nodes] if node is None else [node])
    except Conflict as error:
        raise Conflict(f"cannot restore {', '.join(names)}: {error.message}") from error


def _find_sibling_node(
    state: State, names: Sequence[str], group: DataGroup, named: Node | None
) -> Node | None:
    """Return the node of the other data that the volumes' services mount, if there is any.

    Errors:  Conflict if that node is lost, or is not the named one.
    """
    siblings = [
        (source, claim.node_id, claim.hostname)
        for claim in group.claims
        for source in claim.sources or [claim.name]
        if source not in names
    ]
    siblings += [
        (source, group.node_id, get_node_name(state, group.node_id))
        for source in group.unclaimed
        if source not in names and group.node_id and has_volume(state, group.node_id, source)
    ]
    if not siblings:
        return None
    sibling, node_id, hostname = siblings[0]
    node, reason = state.nodes.get(node_id), f"the services of {names[0]} also need {sibling}"
    if node is None or not is_up(node):
        raise Conflict(
            f"{reason}, which is on the lost node {hostname}: restore all of its volumes with "
            f"`skep node recover {hostname}`"
        )
    if named is not None and named.id != node.id:
        raise Conflict(
            f"{reason}, which is on {hostname}: first move them to {named.display_name} together, "
            "with `skep volume move`"
        )
    return node


def _list_replaced(state: State, location: DataLocation, target: Node) -> list[str]:
    """Return the ids of the nodes whose data a restore would set aside."""
    is_at_home = location.node_id in state.nodes and (
        has_volume(state, location.node_id, location.name) is not False
    )
    is_on_target = node_volume_id(target.id, location.name) in state.node_volumes
    return [*dict.fromkeys([location.node_id] * is_at_home + [target.id] * is_on_target)]


def _narrow(group: DataGroup, names: list[str]) -> DataGroup:
    """Return the part of a group that stops for some volumes. The rest stays on its node."""
    claims = [claim for claim in group.claims if any(name in claim.sources for name in names)]
    slots = [
        slot
        for slot in group.slots
        if any(mount.source in names for mount in slot.mounts)
        or any((claim.service_name, claim.slot) == (slot.name, slot.slot) for claim in claims)
    ]
    return replace(group, sources=names, claims=claims, slots=slots)
