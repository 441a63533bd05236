"""Join the rows of a replication group's members, so that the group looks like one database."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from msgspec.structs import replace

from manager.data.listing.core.rows import VolumeGroup
from manager.orchestrator.claims.core.member_data import MemberData, iter_all_members
from manager.reporting.search import to_natural_key
from manager.state.core.query import View
from manager.state.queries.volume_ids import VolumeID
from skep.api.types.data.volume_listing import ListedMember, ListedVolume


def join_members(
    view: View, rows: Sequence[tuple[ListedVolume, VolumeGroup]]
) -> list[tuple[ListedVolume, set[str]]]:
    """Return the rows with one for each volume of a group, each with the ids of its nodes."""
    members: dict[VolumeID, list[MemberData]] = defaultdict(list)
    for member in iter_all_members(view):
        for name in member.replicated:
            members[VolumeID(name, member.consumer.stack)].append(member)
    joined, parts = [], defaultdict(list)
    for row, volume in rows:
        if volume.part_of:
            parts[VolumeID(volume.part_of, volume.owner)].append((row, volume))
        else:
            joined.append((row, volume.node_ids))
    for group, pairs in parts.items():
        row = _join_rows(group.name, members[group], [row for row, _ in pairs])
        joined.append((row, {node_id for _, volume in pairs for node_id in volume.node_ids}))
    return sorted(joined, key=lambda pair: to_natural_key(pair[0].Name))


def _join_rows(
    name: str, members: Sequence[MemberData], rows: Sequence[ListedVolume]
) -> ListedVolume:
    data_names = {member.replicated[name] for member in members}
    data = [row for row in rows if row.Name in data_names]
    copies = (copy for row in rows for copy in row.Copies)
    return replace(
        min(data or rows, key=lambda row: row.Name != name),
        Name=name,
        Nodes=sorted({node for row in data for node in row.Nodes}, key=to_natural_key),
        Size=max((row.Size for row in data if row.Size is not None), default=None),
        Copies=sorted(copies, key=lambda copy: (to_natural_key(copy.Node), copy.Name)),
        IsUncleaned=any(row.IsUncleaned for row in rows),
        Members=[_describe_member(member, rows) for member in members],
    )


def _describe_member(member: MemberData, rows: Sequence[ListedVolume]) -> ListedMember:
    own = [row for row in rows if row.Name in member.volumes]
    return ListedMember(
        Name=member.name,
        Home=next((row.Home for row in own if row.Home), ""),
        Volumes=[row.Name for row in own],
        IsMissing=any(row.Home and not row.Nodes for row in own),
    )
