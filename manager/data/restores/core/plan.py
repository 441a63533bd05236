"""Plan the restore of one volume, refuse a bad one, and store it as an operation."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from manager.data.core.groups import DataGroup, find_group
from manager.data.core.locations import DataLocation
from manager.data.core.targets import Demand, choose_node
from manager.data.operations.core.machine import find_conflict
from manager.data.restores.core.snapshots import StoredSnapshot, choose_snapshot
from manager.data.restores.core.start import start_restore
from manager.data.restores.core.volumes import (
    check_no_other_users,
    choose_new_owner,
    define_volume,
    find_location,
    list_loaders,
)
from manager.inventory.core.locations import has_volume
from manager.orchestrator.claims.core.consumers import State
from manager.state.core.tables import NODES
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node, NodeVolume, node_volume_id
from manager.state.objects.restore import Restore, RestoredVolume
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import get_node_name, is_down_but_serving, is_up
from manager.state.queries.volume_operations import VolumeBusy
from manager.state.refs import resolve
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.types.restores import RestorePlan, VolumeRestoreRequest
from skep.process.times import from_api_time

_NAME: Final = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}")
_ID_PREFIX: Final = re.compile(r"[a-z0-9]{0,64}")
_STAGING_PREFIX: Final = "skep-staging-"


def check_volume_name(name: str) -> None:
    """Refuse a name that no restored volume can have. Errors: InvalidArgument."""
    if not _NAME.fullmatch(name) or name.startswith(_STAGING_PREFIX):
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
    name, stored, copy, warnings = request.As or request.Volume, None, None, list[str]()
    location = find_location(tx, name, rights)
    if request.Copy:
        copy = _find_copy(tx, rights, request)
        source_owner = copy.owner
    else:
        source = location if name == request.Volume else _find_source(tx, rights, request)
        choice = choose_snapshot(tx, request, snapshots, source.owner if source else None)
        stored, source_owner, warnings = (
            choice.stored,
            choice.stored.snapshot.Owner,
            choice.warnings,
        )
    if location is None:
        owner = choose_new_owner(tx, rights, name, request.Volume, source_owner)
        location = DataLocation(name=name, owner=owner, node_id="", claims=[])
    elif rights is not UNRESTRICTED:
        rights.require("update", "volume", location.owner, name)
    group = find_group(tx, location)
    _check_target(tx, request, location, group, stored)
    volume = define_volume(tx, name, location.owner, group, stored, is_raw=request.Raw)
    node = _choose_target(tx, request, location, group, volume, copy)
    replaced_ids = _list_replaced(tx, location, node)
    if replaced_ids and not request.Replace:
        raise Conflict(
            f"the volume {name} exists on {get_node_name(tx, replaced_ids[0])}: "
            + ("" if request.Raw else "add --replace, which keeps its present data as a copy, or ")
            + "choose another name with --as"
        )
    for node_id in replaced_ids:
        check_no_other_users(tx, node_id, [name])
    volume = replace(volume, copy=request.Copy, may_replace=request.Replace)
    home = tx.nodes.get(location.node_id)
    lost_name = "" if home is None or is_up(home) else home.display_name
    restore = Restore(volumes=[volume], recovered_node=lost_name)
    plan = start_restore(tx, operation_id, restore, _narrow(group, name), node)
    return replace(plan, Warnings=[*warnings, *plan.Warnings])


def _find_source(
    state: State, rights: Rights | Unrestricted, request: VolumeRestoreRequest
) -> DataLocation | None:
    try:
        return find_location(state, request.Volume, rights)
    except Conflict:  # the source stays as it is, so it may be on several nodes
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


def _check_target(
    state: State,
    request: VolumeRestoreRequest,
    location: DataLocation,
    group: DataGroup,
    stored: StoredSnapshot | None,
) -> None:
    name, home = location.name, state.nodes.get(location.node_id)
    probe = VolumeOperation(
        id="", owner=location.owner, volumes=[name], source_node_id=group.node_id
    )
    if (other := find_conflict(state, probe)) is not None:
        raise VolumeBusy(other)
    if any(copy.copy_of for copy in state.node_volumes.by(volume=name)):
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
    location: DataLocation,
    group: DataGroup,
    volume: RestoredVolume,
    copy: NodeVolume | None,
) -> Node:
    ref = request.Node if copy is None else copy.node_id
    named = resolve(NODES, state.nodes, ref) if ref else None
    node = _find_sibling_node(state, location, group, named) or named
    home = state.nodes.get(location.node_id)
    node = node or (home if is_up(home) else None)
    demand = Demand(
        volumes=[volume.name],
        owner=volume.owner,
        source_id=location.node_id,
        slots=group.slots,
        loaders=list_loaders(state, [volume]),
    )
    try:
        return choose_node(state, demand, [*state.nodes] if node is None else [node])
    except Conflict as error:
        raise Conflict(f"cannot restore {volume.name}: {error.message}") from error


def _find_sibling_node(
    state: State, location: DataLocation, group: DataGroup, named: Node | None
) -> Node | None:
    """Return the node of the other data that the volume's services mount, if there is any.

    Errors:  Conflict if that node is lost, or is not the named one.
    """
    name = location.name
    siblings = [
        (source, claim.node_id, claim.hostname)
        for claim in group.claims
        for source in claim.sources or [claim.name]
        if source != name
    ]
    siblings += [
        (source, location.node_id, get_node_name(state, location.node_id))
        for source in group.unclaimed
        if source != name and location.node_id and has_volume(state, location.node_id, source)
    ]
    if not siblings:
        return None
    sibling, node_id, hostname = siblings[0]
    node, reason = state.nodes.get(node_id), f"the services of {name} also need {sibling}"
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


def _narrow(group: DataGroup, name: str) -> DataGroup:
    """Return the part of a group that stops for one volume. The rest stays on its node."""
    claims = [claim for claim in group.claims if name in claim.sources]
    slots = [
        slot
        for slot in group.slots
        if any(mount.source == name for mount in slot.mounts)
        or any((claim.service_name, claim.slot) == (slot.name, slot.slot) for claim in claims)
    ]
    return replace(group, sources=[name], claims=claims, slots=slots)
