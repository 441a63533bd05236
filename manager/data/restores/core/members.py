"""Choose the volumes of a restore, each with its data: the named volume and its set."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from manager.data.core.copies import get_operation_prefix
from manager.data.core.groups import DataGroup, find_group, list_written_together
from manager.data.core.locations import DataLocation
from manager.data.restores.core.choice import check_not_inherited, choose_snapshot
from manager.data.restores.core.snapshots import StoredSnapshot
from manager.data.restores.core.volumes import (
    choose_new_owner,
    find_location,
)
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.member_data import find_volume_member
from manager.state.core.tables import NODES
from manager.state.objects.node import NodeVolume
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.volume_ids import find_backup_record, list_volume_operations
from manager.state.refs import resolve
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.anonymous_volumes import is_anonymous_volume_name
from skep.api.behavior_changes.v0_5_data import VOLUME_SETS
from skep.api.errors import Conflict, NotFound
from skep.api.types.data.restores import VolumeRestoreRequest


class RestoreMember(Struct, frozen=True):
    """A volume to restore, and its source. A new volume's location has no node."""

    location: DataLocation
    stored: StoredSnapshot | None = None
    copy: NodeVolume | None = None


def choose_members(
    state: State,
    rights: Rights | Unrestricted,
    request: VolumeRestoreRequest,
    snapshots: Sequence[StoredSnapshot],
    *,
    is_replicated: bool,
) -> tuple[list[RestoreMember], list[str]]:
    """Return the volumes of a restore, the named one first, and warnings.

    is_replicated:  the volume belongs to a replication group, which has a set at every level.
    Errors:  NotFound, InvalidArgument, Conflict, PermissionDenied.
    """
    has_sets = is_replicated or not is_change_disabled(state, VOLUME_SETS)
    is_alone = request.Only or request.Raw or not has_sets
    if is_alone:
        snapshots = [replace(stored, others=(), missing=()) for stored in snapshots]
    first, source_owner, warnings = _choose_first(state, rights, request, snapshots)
    members, group = [first], find_group(state, first.location)
    others = first.stored.others if first.stored else ()
    snapshot_of = {stored.snapshot.Volume: stored for stored in others}
    copy_of = _map_other_copies(state, first.copy, group) if first.copy and not is_alone else {}
    for source in sorted({*snapshot_of, *copy_of}):
        name = _derive_name(request, source, source_owner)
        if not group.slots or _is_in_group(group, name):
            location = _locate(state, rights, name, source, source_owner)
            if not location.node_id:
                location = replace(location, owner=first.location.owner)
            members.append(RestoreMember(location, snapshot_of.get(source), copy_of.get(source)))
        elif name == source:
            warnings.append(f"{name} is not restored: {group.slots[0].name} no longer mounts it")
        else:
            raise Conflict(
                f"{source} belongs to the same set, but {group.slots[0].name} mounts no volume "
                f"named {name}: restore each volume with --only and --no-rollback"
            )
    names = {member.location.name for member in members}
    warnings += [
        f"{name} keeps its present data, which may not match the restored {first.location.name}"
        for name in list_written_together(state, group, first.location.name)
        if name not in names and find_backup_record(state, name, first.location.owner)
        if not find_volume_member(state, name, first.location.owner)
    ]
    return members, warnings


def _choose_first(
    state: State,
    rights: Rights | Unrestricted,
    request: VolumeRestoreRequest,
    snapshots: Sequence[StoredSnapshot],
) -> tuple[RestoreMember, str, list[str]]:
    """Return the named volume, the owner of its source, and warnings."""
    stored, copy, warnings = None, None, list[str]()
    if request.Copy:
        copy = _find_copy(state, rights, request)
        owner = copy.owner
    else:
        source = _find_source(state, rights, request)
        choice = choose_snapshot(state, request, snapshots, source.owner if source else None)
        stored, owner, warnings = choice.stored, choice.stored.snapshot.Owner, choice.warnings
    location = _locate(state, rights, request.As or request.Volume, request.Volume, owner)
    if stored is not None and not request.Snapshot:
        check_not_inherited(state, stored, location.owner)
    return RestoreMember(location, stored, copy), owner, warnings


def _locate(
    state: State, rights: Rights | Unrestricted, name: str, source: str, source_owner: str
) -> DataLocation:
    """Return the location of a volume that the user may replace or create."""
    if (location := find_location(state, name, rights)) is None:
        owner = choose_new_owner(state, rights, name, source, source_owner)
        return DataLocation(name=name, owner=owner, node_id="", claims=[])
    if rights is not UNRESTRICTED:
        rights.require("update", "volume", location.owner, name)
    return location


def _derive_name(request: VolumeRestoreRequest, source: str, stack: str) -> str:
    """Return the new name of another volume of the set.

    With `shop_rows --as staging_rows`, `shop_wal` becomes `staging_wal`; with `--as old`, it
    becomes `old-shop_wal`.
    """
    if request.As in ("", request.Volume):
        return source
    suffix = request.Volume.removeprefix(stack)
    if suffix.startswith("_") and request.As.endswith(suffix) and source.startswith(f"{stack}_"):
        return request.As.removesuffix(suffix) + source.removeprefix(stack)
    return f"{request.As}-{source}"


def _is_in_group(group: DataGroup, name: str) -> bool:
    # The managers learn of an image's volume only once a task has started.
    return name in group.sources or any(
        is_anonymous_volume_name(slot.name, slot.slot, name) for slot in group.slots
    )


def _map_other_copies(state: State, first: NodeVolume, group: DataGroup) -> dict[str, NodeVolume]:
    """Return the copies that were kept together with one, by volume. Errors: Conflict."""
    suffix = first.name.rpartition(".")[2]
    copies = {
        copy.copy_of: copy
        for copy in state.node_volumes.by(node=first.node_id)
        if copy.copy_of and copy.owner == first.owner and copy.name.endswith(f".{suffix}")
    }
    for operation in list_volume_operations(state, first.copy_of, first.owner):
        missing = [v for v in operation.volumes if v in group.sources and v not in copies]
        if missing and operation.id.startswith(get_operation_prefix(first.name)):
            raise Conflict(
                f"{missing[0]} has no copy from the same moment as {first.name}: add --only to "
                "restore just one volume"
            )
    return {name: copy for name, copy in copies.items() if name != first.copy_of}


def _find_source(
    state: State, rights: Rights | Unrestricted, request: VolumeRestoreRequest
) -> DataLocation | None:
    try:
        return find_location(state, request.Volume, rights)
    except Conflict:  # with --as, the source may be on several nodes
        return None


def _find_copy(
    state: State, rights: Rights | Unrestricted, request: VolumeRestoreRequest
) -> NodeVolume:
    node_id = resolve(NODES, state.nodes, request.Node).id if request.Node else ""
    copies = [
        copy
        for copy in state.node_volumes.by(volume=request.Copy)
        if copy.copy_of == request.Volume
        and node_id in ("", copy.node_id)
        and (rights is UNRESTRICTED or rights.allows("update", "volume", copy.owner))
    ]
    if not copies:
        raise NotFound(
            f"{f'{request.Node} keeps no' if node_id else 'no node keeps a'} copy of "
            f"{request.Volume} named {request.Copy}: "
            f"`skep volume prune {request.Volume} --dry-run` lists the copies"
        )
    if len(copies) > 1:
        raise Conflict(f"several nodes keep a copy named {request.Copy}: choose one with --node")
    return copies[0]
