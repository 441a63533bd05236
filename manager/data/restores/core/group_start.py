"""Store a restore that gives new volumes to members of a replication group.

At most one member, the *seed*, gets or keeps data. All other volumes are replaced by empty ones,
so that no member with the old data can outvote the seed. The members clone by themselves.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from msgspec import Struct, field
from msgspec.structs import replace

from manager.data.core.groups import DataGroup
from manager.data.core.targets import Demand, choose_node, map_architectures
from manager.data.restores.core.snapshots import StoredSnapshot
from manager.data.restores.core.start import start_restore
from manager.data.restores.core.volumes import check_no_other_users, define_volume
from manager.orchestrator.claims.core.architectures import explain_other_architecture
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.member_data import MemberData
from manager.orchestrator.claims.core.mounts import DataKind
from manager.orchestrator.core.replicated import get_replicas
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.restore import GroupRestore, Restore, RestoredVolume
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.mounts import get_subpath, list_mounts
from skep.api.behavior_changes.v0_6 import GROUPS_AS_ONE_VOLUME
from skep.api.errors import Conflict
from skep.api.types.data.restores import RestorePlan


class MemberChange(Struct, frozen=True):
    """A member, its next home, and its data. Its other volumes become empty.

    sources:  by the volume's name, a snapshot or the name of a kept copy.
    kept:     the volumes that stay as they are.
    """

    member: MemberData
    node: Node
    sources: Mapping[str, StoredSnapshot | str] = field(default_factory=dict)
    kept: Collection[str] = ()


def to_data_group(members: Sequence[MemberData]) -> DataGroup:
    """Return the data of members, at the first one's home."""
    return DataGroup(
        node_id=members[0].node_id,
        sources=[name for member in members for name in member.volumes],
        slots=[member.consumer for member in members],
        claims=[claim for member in members for claim in member.claims],
        unclaimed={},
    )


def choose_home(state: State, member: MemberData, nodes: Sequence[Node]) -> Node:
    """Return the best of these nodes for a member. Errors: Conflict if none can run it."""
    demand = Demand(
        volumes=member.volumes,
        owner=member.consumer.stack,
        source_id=member.node_id,
        slots=[member.consumer],
        architectures=dict.fromkeys(member.volumes, ""),  # its new data is checked at the start
    )
    return choose_node(state, demand, nodes)


def check_placed(members: Sequence[MemberData]) -> None:
    """Refuse members whose data a restore cannot replace as a whole. Errors: Conflict."""
    spec = members[0].service.spec
    if not get_replicas(spec):
        raise Conflict(f"{spec.Name} has no replicas, so its members are unknown: scale it up")
    if any(get_subpath(mount) and not mount.ReadOnly for mount in list_mounts(spec.TaskTemplate)):
        raise Conflict(f"{spec.Name} mounts a subpath, which an empty volume would lack")
    for member in members:
        if not {*member.volumes} <= {name for claim in member.claims for name in claim.sources}:
            raise Conflict(
                f"{member.name} has no volumes on any node yet: see "
                f"`skep service ps --no-trunc {member.consumer.name}`"
            )
        if any(m.kind is DataKind.BIND and m.is_written for m in member.consumer.mounts):
            raise Conflict(f"{member.name} writes to a folder, and only volumes can be replaced")


def start_group_restore(
    tx: Transaction, operation_id: str, restore: Restore, changes: Sequence[MemberChange]
) -> RestorePlan:
    """Store the operation. Its source is the first member's home. Errors: Conflict."""
    members = [change.member for change in changes]
    check_placed(members)
    seed = next((change for change in changes if change.sources or change.kept), None)
    group = GroupRestore(
        service_id=members[0].service.id,
        slots=sorted(member.slot for member in members),
        homes={claim.id: change.node.id for change in changes for claim in change.member.claims},
        is_whole=seed is not None,
        subjects=[] if is_change_disabled(tx, GROUPS_AS_ONE_VOLUME) else _list_subjects(changes),
    )
    volumes = [volume for change in changes for volume in _define_volumes(tx, change)]
    restore = replace(restore, volumes=volumes, group=group)
    target = (seed or changes[0]).node
    for name, architecture in map_architectures(volumes).items():
        if reason := explain_other_architecture(tx, name, architecture, target):
            raise Conflict(reason)
    return start_restore(tx, operation_id, restore, to_data_group(members), target)


def _list_subjects(changes: Sequence[MemberChange]) -> list[str]:
    """Return the first restored member's volumes with data, or else those that are cloned."""
    named = [change for change in changes if change.sources][:1] or changes
    return [name for c in named for name in c.member.replicated.values() if name not in c.kept]


def _define_volumes(state: State, change: MemberChange) -> list[RestoredVolume]:
    member, volumes = change.member, []
    names = [name for name in member.volumes if name not in change.kept]
    check_no_other_users(state, change.node.id, names)
    for name in names:
        source = change.sources.get(name, "")
        stored, copy = (None, source) if isinstance(source, str) else (source, "")
        volume = define_volume(state, name, member.consumer.stack, to_data_group([member]), stored)
        volumes.append(replace(volume, node_id=change.node.id, copy=copy, may_replace=True))
    return volumes
