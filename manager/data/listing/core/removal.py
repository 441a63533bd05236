"""Decide what `skep volume rm` deletes, and refuse a volume that is still needed."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from manager.data.core.locations import UnknownVolume
from manager.data.listing.core.rows import Answers, VolumeGroup, group_volumes
from manager.data.listing.core.users import index_users
from manager.orchestrator.claims.core.binding import store_claim
from manager.orchestrator.claims.core.image_volumes import is_left_behind
from manager.orchestrator.claims.core.member_data import find_volume_member
from manager.orchestrator.claims.core.placement import get_hostname
from manager.state.core.query import View
from manager.state.core.tables import NODES
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim, source_claim_id
from manager.state.objects.node import node_volume_id
from manager.state.objects.owners import get_owner
from manager.state.queries.node_release import has_engine_0_5
from manager.state.queries.node_status import get_node_name
from manager.state.queries.scopes import has_volume_access
from manager.state.queries.volume_ids import (
    find_backup_record,
    is_same_volume,
    list_volume_claims,
    list_volume_operations,
)
from manager.state.queries.volume_operations import VolumeBusy
from manager.state.refs import resolve
from skep.api.errors import Conflict
from skep.api.types.data.volume_listing import RemovedData, VolumeRemoval, VolumeRemoveRequest


def plan_removal(
    view: View, answers: Answers, request: VolumeRemoveRequest
) -> tuple[VolumeRemoval, Claim | None]:
    """Return the data to delete, the volume itself first, and the claim of the home to release.

    Errors:  NotFound, Conflict.
    """
    node_id = resolve(NODES, view.nodes, request.Node).id if request.Node else ""
    group = _find_group(view, answers, request.Volume, node_id)
    node_ids = {node_id} if node_id else group.node_ids
    claim = group.claim if group.claim and group.claim.node_id in node_ids else None
    for operation in list_volume_operations(view, group.name, group.owner):
        if operation.is_active:
            raise VolumeBusy(operation)
    # A service can do without the data on other nodes only while its home has the volume.
    if claim or group.claim is None or answers.keys().isdisjoint(group.places):
        _check_unmounted(view, group)
    for node in filter(None, map(view.nodes.get, sorted(node_ids))):
        subject = f"{node.display_name} has data of {group.name}, and"
        if not has_engine_0_5(node):
            raise Conflict(f"{subject} runs a release before 0.5.0: use `docker volume rm` there")
        if node.id not in answers:
            raise Conflict(f"{subject} does not answer: start or remove it, or use --node")
    data = [item for item in _iter_data(view, answers, group) if item.NodeID in node_ids]
    if request.IDs is not None and {*request.IDs} != {item.ID for item in data}:
        raise Conflict(f"{group.name} has changed since it was listed: repeat the command")
    record = find_backup_record(view, group.name, group.owner)
    removal = VolumeRemoval(
        Volume=group.name,
        Stack=group.owner,
        Home=get_hostname(view, claim) if claim else "",
        Data=data,
        HasBackups=bool(record and record.last_good),
    )
    return removal, claim


def release_home(tx: Transaction, name: str, home: Claim) -> None:
    """Take a deleted volume out of its claims. A slot keeps its claim on other volumes."""
    claims = list_volume_claims(tx, name, home.owner)
    for claim in (claim for claim in claims if claim.node_id == home.node_id):
        rest = replace(
            claim,
            volumes=[other for other in claim.volumes if other != name],
            reserved=[other for other in claim.reserved if other != name],
            restores={other: point for other, point in claim.restores.items() if other != name},
        )
        if rest.sources:
            tx.claims.update(rest)
        else:
            tx.claims.remove(claim.id)
    if not list_volume_claims(tx, name, home.owner):
        # Until the node reports again, a deploy would adopt the volume without this tombstone.
        store_claim(tx, Claim(id=source_claim_id(home.realm, name), owner=home.owner, source=name))


def _find_group(view: View, answers: Answers, name: str, node_id: str) -> VolumeGroup:
    groups = [
        group
        for group in group_volumes(view, answers)
        if group.name == name and (not node_id or node_id in group.node_ids)
    ]
    if not groups:
        raise UnknownVolume(name)
    groups = [group for group in groups if node_id in group.places] or groups
    if len(groups) > 1:
        raise Conflict(f"several stacks have a volume named {name}: choose its node with --node")
    return groups[0]


def _check_unmounted(view: View, group: VolumeGroup) -> None:
    member = find_volume_member(view, group.name, group.owner)
    if member and not (group.claim and is_left_behind(view.unfiltered, group.claim)):
        raise Conflict(
            f"the member {member.name} mounts {group.name}: first remove the service; or let it "
            f"clone into empty volumes with `skep node recover --member {member.name}`"
        )
    for service in index_users(view.unfiltered).get(group.name, ()):
        stack = get_owner(service)
        may_mount = group.claim is None and has_volume_access(view, stack, group.name, group.owner)
        if may_mount or is_same_volume(view, group.name, group.owner, stack):
            user = service.spec.Name if service.id in view.services else "another scope's service"
            raise Conflict(f"{user} mounts {group.name}: first remove the service, or its mount")


def _iter_data(view: View, answers: Answers, group: VolumeGroup) -> Iterator[RemovedData]:
    places = [(node_id, group.name) for node_id in sorted(group.places)]
    for node_id, name in places + sorted((copy.NodeID, copy.Name) for copy in group.copies):
        for measured in answers.get(node_id, ()):
            if measured.Volume.Name == name:
                yield RemovedData(
                    ID=f"{node_volume_id(node_id, name)}@{measured.Volume.CreatedAt}",
                    Name=name,
                    Node=get_node_name(view, node_id),
                    NodeID=node_id,
                    CreatedAt=measured.Volume.CreatedAt,
                    Size=measured.Size,
                )
