"""Merge the claims, the inventory and the nodes' answers into a row for each volume."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Final, TypeAlias

from msgspec.structs import replace

from manager.data.core.copies import map_leading_copies
from manager.data.listing.core.users import ServicesByVolume, index_users
from manager.data.status.core.problems import list_backup_problems
from manager.data.status.core.proof_inputs import find_proven_ns
from manager.inventory.core.changes import find_inventory
from manager.inventory.core.locations import has_volume
from manager.inventory.core.mounts import list_task_mounts
from manager.orchestrator.claims.core.member_data import iter_all_members, map_group_volumes
from manager.orchestrator.claims.core.placement import get_hostname
from manager.reporting.search import to_natural_key
from manager.state.core.query import View
from manager.state.objects.claim import Claim
from manager.state.objects.owners import get_owner
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.node_status import get_node_name
from manager.state.queries.scopes import may_use_volume
from manager.state.queries.volume_ids import VolumeID, find_backup_record, find_valid_backup
from skep.api.behavior_changes.v0_6 import GROUPS_AS_ONE_VOLUME
from skep.api.filters import Filters
from skep.api.types.data.node_volumes import ReportedVolume
from skep.api.types.data.volume_listing import ListedCopy, ListedVolume, MeasuredVolume
from skep.process.times import to_api_time

Answers: TypeAlias = Mapping[str, Sequence[MeasuredVolume]]
"""The volumes of the nodes that have answered, by node id."""

_FILTERS: Final = ("name", "stack", "service", "node", "home", "copies", "backup")


@dataclass
class VolumeGroup:
    """A volume with all its data. `places` has the size of the volume itself, by node id.

    part_of:  in a replication group, the name that stands for this volume; it may be its own.
    """

    name: str
    owner: str
    claim: Claim | None = None
    places: dict[str, int | None] = field(default_factory=dict)
    copies: list[ListedCopy] = field(default_factory=list)
    part_of: str = ""

    @property
    def id(self) -> VolumeID:
        """The volume's name and owner."""
        return VolumeID(self.name, self.owner)

    @property
    def node_ids(self) -> set[str]:
        """The nodes that have the volume or a copy, or should have it."""
        home = () if self.claim is None else (self.claim.node_id,)
        return {*home, *self.places, *(copy.NodeID for copy in self.copies)}


def group_volumes(view: View, answers: Answers) -> list[VolumeGroup]:
    """Return the visible volumes, sorted by name."""
    groups: dict[str, list[VolumeGroup]] = defaultdict(list)
    for claim in view.claims:
        for name in claim.sources if claim.node_id else ():
            is_listed = any(claim.node_id in group.node_ids for group in groups[name])
            if not is_listed and not name.startswith("/"):
                groups[name].append(group := VolumeGroup(name, claim.owner, claim))
                is_unconfirmed = claim.node_id in view.nodes and claim.node_id not in answers
                if is_unconfirmed and has_volume(view, claim.node_id, name) is not False:
                    group.places[claim.node_id] = None
    for node_id, measured in _iter_volumes(view, answers):
        _add_volume(view, groups[measured.Volume.CopyOf or measured.Volume.Name], node_id, measured)
    ordered = (groups[name] for name in sorted(groups, key=to_natural_key))
    volumes = [group for namesakes in ordered for group in namesakes]
    if not is_change_disabled(view, GROUPS_AS_ONE_VOLUME):
        _join_copies(view, volumes)
    return volumes


def _join_copies(view: View, volumes: Sequence[VolumeGroup]) -> None:
    """Mark the parts of replication groups, and the kept copies that belong together."""
    names = map_group_volumes(view)
    kept = [(v.id, copy.Name) for v in volumes for copy in v.copies if copy.IsKept]
    leaders = map_leading_copies(names, kept)
    for volume in (volume for volume in volumes if volume.id in names):
        volume.part_of = names[volume.id]
        volume.copies = [
            replace(copy, PartOf=leaders.get(VolumeID(copy.Name, volume.owner), ""))
            for copy in volume.copies
        ]


def _iter_volumes(view: View, answers: Answers) -> Iterator[tuple[str, MeasuredVolume]]:
    for node_id, volumes in answers.items():
        yield from ((node_id, volume) for volume in volumes)
    for stored in view.node_volumes:
        if stored.node_id not in answers:
            reported = ReportedVolume(
                Name=stored.name,
                Owner=stored.owner,
                CopyOf=stored.copy_of,
                CreatedAt=stored.created_at,
            )
            yield stored.node_id, MeasuredVolume(Volume=reported)
    for node in view.nodes.scan():
        if node.id not in answers and find_inventory(view.unfiltered, node.id) is None:
            yield from ((node.id, MeasuredVolume(Volume=v)) for v in _infer_volumes(view, node.id))


def _infer_volumes(view: View, node_id: str) -> set[ReportedVolume]:
    """Return the volumes that tasks have mounted on a node whose release reports none."""
    return {
        ReportedVolume(Name=mount.name, Owner=get_owner(view.services.get(task.service_id)))
        for task in view.tasks.by(node=node_id)
        if task.status.ContainerStatus is not None
        for mount in list_task_mounts(task)
    }


def _add_volume(
    view: View, namesakes: list[VolumeGroup], node_id: str, measured: MeasuredVolume
) -> None:
    volume = measured.Volume
    name = volume.CopyOf or volume.Name
    # Under an access policy, two scopes may each have a volume with this name.
    related = [
        group
        for group in namesakes
        if group.owner == volume.Owner or may_use_volume(view, group.owner, name, volume.Owner)
    ]
    at_home = [g for g in related if g.claim is not None and g.claim.node_id == node_id]
    if not related:
        namesakes.append(VolumeGroup(name, volume.Owner))
    group = [*at_home, *related, namesakes[-1]][0]
    if not volume.CopyOf and (at_home or group.claim is None):
        group.places[node_id] = measured.Size
        return
    copy = ListedCopy(
        Name=volume.Name,
        Node=get_node_name(view, node_id),
        NodeID=node_id,
        Size=measured.Size,
        IsKept=bool(volume.CopyOf),
        KeptAt=volume.CreatedAt if volume.CopyOf else "",
    )
    if copy not in group.copies:
        group.copies.append(copy)


def render_rows(view: View, groups: Sequence[VolumeGroup], now_ns: int) -> list[ListedVolume]:
    """Return a row for each volume."""
    users = index_users(view)
    backup_names = {
        (own, member.consumer.stack): name
        for member in iter_all_members(view)
        for name, own in member.replicated.items()
    }
    return [
        _render_row(view, g, users, backup_names.get((g.name, g.owner), g.name), now_ns)
        for g in groups
    ]


def _render_row(
    view: View, group: VolumeGroup, users: ServicesByVolume, backup_name: str, now_ns: int
) -> ListedVolume:
    record = find_backup_record(view, backup_name, group.owner)
    backup = find_valid_backup(view, record)
    trial = record.trial if record and backup else None
    proven_ns = find_proven_ns(view, record) if record and backup else 0
    problems = list_backup_problems(view, record, now_ns) if record else []
    sizes = [size for size in group.places.values() if size is not None]
    return ListedVolume(
        Name=group.name,
        Stack=group.owner,
        Home="" if group.claim is None else get_hostname(view, group.claim),
        Nodes=sorted((get_node_name(view, id_) for id_ in group.places), key=to_natural_key),
        Size=sum(sizes) if 0 < len(sizes) == len(group.places) else None,
        Services=sorted(
            service.spec.Name
            for service in users.get(group.name, ())
            if may_use_volume(view, get_owner(service), group.name, group.owner)
        ),
        Copies=sorted(group.copies, key=lambda copy: (to_natural_key(copy.Node), copy.Name)),
        LastBackup=to_api_time(backup.time_ns) if backup else "",
        BackupProblem=problems[0].Reason if problems else "",
        LastProven=to_api_time(proven_ns) if proven_ns else "",
        IsUncleaned=group.claim is not None and group.claim.is_uncleaned,
        IsFilesOnly=bool(trial and trial.is_files_only),
    )


def compile_filters(filters: Filters) -> Callable[[ListedVolume], bool]:
    """Return the predicate for the filters of a listing. Errors: InvalidFilter."""
    filters.check(_FILTERS)
    has_home, has_copies, has_backup = map(filters.flag, ("home", "copies", "backup"))

    def is_selected(key: str, *values: str) -> bool:
        return key not in filters or not {*filters[key]}.isdisjoint(values)

    def matches(row: ListedVolume) -> bool:
        # As in `docker volume ls`, a part of the name is enough.
        patterns = filters.get("name", ("",))
        names = [row.Name, *(name for member in row.Members for name in member.Volumes)]
        homes = [row.Home, *(member.Home for member in row.Members)]
        return (
            any(p in name or fnmatchcase(name, p) for p in patterns for name in names)
            and is_selected("stack", row.Stack)
            and is_selected("service", *row.Services)
            and is_selected("node", *homes, *row.Nodes, *(copy.Node for copy in row.Copies))
            and has_home in (None, bool(row.Home))
            and has_copies in (None, bool(row.Copies))
            and has_backup in (None, bool(row.LastBackup))
        )

    return matches
