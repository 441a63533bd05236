"""Plan `skep node recover` for a replication group.

While the rest of the group has the data, a lost member gets empty volumes, and clones. Otherwise
the user must ask for a *rebuild*: a new group from one member's data, or from the backups.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from manager.data.restores.core.doubts import explain_refusal
from manager.data.restores.core.group_start import (
    MemberChange,
    check_placed,
    choose_home,
    start_group_restore,
    to_data_group,
)
from manager.data.restores.core.lost_nodes import is_gone
from manager.data.restores.core.recovery_request import GroupRequest
from manager.data.restores.core.recovery_sources import choose_backup
from manager.data.restores.core.snapshots import NoSuchSnapshot, StoredSnapshot
from manager.inventory.core.locations import has_volume
from manager.orchestrator.claims.core.architectures import select_member_nodes
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.member_data import (
    MemberData,
    explain_no_clone,
    list_member_data,
)
from manager.orchestrator.claims.core.placement import get_hostname
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.restore import Restore, RestoredVolume
from manager.state.queries.node_release import has_engine_0_5
from manager.state.queries.node_status import has_session, is_up
from manager.state.queries.replication import list_members
from manager.state.queries.volume_ids import (
    find_backup_record,
    find_valid_backup,
    list_volume_operations,
)
from skep.api.errors import Conflict, NotFound
from skep.api.types.data.restores import RestorePlan
from skep.api.types.data.volume_operations import VolumeOperationPhase
from skep.process.times import format_whole_seconds


class MemberRecovery(Struct, frozen=True, kw_only=True):
    """The recovery of a group's members on some nodes.

    rebuild:    the name of the service or of its seed, if the user permits a rebuild.
    snapshots:  as in `GroupRequest`.
    """

    operation_id: str
    service_id: str
    node_ids: list[str]
    is_forced: bool
    target: Node | None
    rebuild: str
    is_from_backups: bool
    snapshots: Mapping[str, Sequence[StoredSnapshot] | str]


def plan_member_recovery(tx: Transaction, request: MemberRecovery) -> RestorePlan:
    """Store the restore that replaces the lost members. Errors: Conflict, NotFound."""
    service = tx.services.require(request.service_id)
    members = list_member_data(tx, service)
    lost = [member for member in members if member.node_id in request.node_ids]
    are_gone = all(is_gone(tx.nodes.get(member.node_id)) for member in lost)
    if not lost or not (are_gone or request.is_forced):
        raise Conflict("its members have just changed: try again")
    restore = Restore(recovered_node=get_hostname(tx, lost[0].claims[0]), is_source_lost=are_gone)
    if not (reason := explain_no_clone(tx, service, [member.slot for member in lost])):
        outcome = "The group goes on, but may not survive another loss"
        changes = _place(tx, members, lost, request.target, outcome)
        plan = start_group_restore(tx, request.operation_id, restore, changes)
        warnings = [f"{service.spec.Name} has its data, so it is not rebuilt"]
        return replace(plan, Warnings=plan.Warnings + warnings * bool(request.rebuild))
    check_placed(members)
    lost += [m for m in members if m not in lost and is_gone(tx.nodes.get(m.node_id))]
    survivors = [member for member in members if member not in lost]
    if not request.rebuild:
        raise Conflict(f"{reason}. {_offer_rebuild(tx, request, members, survivors)}")
    for node in (tx.nodes.require(member.node_id) for member in survivors):
        if not has_session(node):
            raise Conflict(f"{node.display_name} does not answer, and its member may still work")
    # The survivors come last, so that a failure on a new node leaves their data in place.
    changes = _place(tx, members, lost, request.target, "A new group needs all its members")
    changes += [
        MemberChange(m, choose_home(tx, m, [tx.nodes.require(m.node_id)])) for m in survivors
    ]
    if request.is_from_backups or (not survivors and request.rebuild == service.spec.Name):
        sources, warnings = _choose_backups(tx, request, members[0], restore.recovered_node)
        changes = [replace(c, sources=sources) if c.member.slot == 1 else c for c in changes]
    else:
        seed = _choose_seed(tx, survivors, request.rebuild)
        kept = [*seed.replicated.values()]
        changes = [replace(c, kept=kept) if c.member is seed else c for c in changes]
        warnings = [f"the new group has the data of {seed.name}: writes that it lacks are lost"]
    plan = start_group_restore(tx, request.operation_id, restore, changes)
    return replace(plan, Warnings=[*warnings, *plan.Warnings])


def plan_new_clone(tx: Transaction, member: MemberData, operation_id: str) -> RestorePlan:
    """Store the restore that gives a broken member empty volumes at its home. Errors: Conflict."""
    check_placed([member])
    check_clone(tx, member.service.id, [member.slot])
    node, hostname = tx.nodes.get(member.node_id), get_hostname(tx, member.claims[0])
    if node is None or not is_up(node):
        raise Conflict(f"{member.name} is on a lost node: use `skep node recover {hostname}`")
    change = MemberChange(member, choose_home(tx, member, [node]))
    return start_group_restore(tx, operation_id, Restore(), [change])


def check_clone(state: State, service_id: str, slots: Sequence[int]) -> None:
    """Refuse to empty members whose data the group may need. Errors: Conflict, NotFound."""
    service = state.services.require(service_id)
    name = service.spec.Name
    if reason := explain_no_clone(state, service, slots):
        raise Conflict(f"{name}.{slots[0]} keeps its data, since {reason}: see `skep status`")
    synced = [member.slot for member in list_members(state, service) if member.is_synced]
    if synced and {*synced} <= {*slots}:
        raise Conflict(f"{name}.{synced[0]} keeps its data, since no other standby is synced")


def _place(
    state: State,
    members: Sequence[MemberData],
    lost: Sequence[MemberData],
    target: Node | None,
    outcome: str,
) -> list[MemberChange]:
    """Give each lost member a node of its own. `target` is also meant for the other volumes."""
    changes, taken_ids = [], {member.node_id for member in members}
    # Without a survivor, the group starts from a dump, which any architecture can load.
    homes = [claim for member in members if member not in lost for claim in member.claims]
    others = [n for n in state.nodes if n.id not in taken_ids and has_engine_0_5(n) and is_up(n)]
    fitting = select_member_nodes(state, members[0].consumer.spec, homes, others)
    taken_ids |= {node.id for node in others if node not in fitting}
    need = "Skep 0.5.0 or later" if fitting == others else "the architecture of the other members"
    for member in lost:
        free = [n for n in state.nodes if n.id not in taken_ids and has_engine_0_5(n)]
        named = [node for node in free if target and node.id == target.id]
        try:
            node = choose_home(state, member, named or free)
        except Conflict as error:
            reason = error.message if free else f"each member needs its own, with {need}"
            raise Conflict(
                f"no node is free for {member.name}: {reason}. {outcome}: bring "
                f"{get_hostname(state, member.claims[0])} back, or add a node with `skep node add` "
                "and run this command again"
            ) from error
        taken_ids.add(node.id)
        changes.append(MemberChange(member, node))
    return changes


def _list_backup_times_ns(state: State, request: MemberRecovery, first: MemberData) -> list[int]:
    """Prefer the repository to the records, which lack the last backups after a cluster restore."""
    with suppress(Conflict, NotFound):
        sources, _ = _choose_backups(state, replace(request, is_from_backups=True), first, "")
        return [source.time_ns for source in sources.values()]
    records = (find_backup_record(state, name, first.consumer.stack) for name in first.replicated)
    return [last.time_ns for record in records if (last := find_valid_backup(state, record))]


def _offer_rebuild(
    state: State,
    request: MemberRecovery,
    members: Sequence[MemberData],
    survivors: Sequence[MemberData],
) -> str:
    name, times_ns = members[0].consumer.name, _list_backup_times_ns(state, request, members[0])
    since = format_whole_seconds(min(times_ns)) if times_ns else "that backup, if there is one"
    backups = f"takes the last backup, and loses all writes since {since}"
    if len(survivors) > 1:
        first = "Wait for its failover"
    elif 2 * sum(member.node_id in state.nodes for member in members) < len(members):
        first = "Too many of its nodes have left the swarm"
    else:
        first = f"Bring {'a node' if survivors else 'its nodes'} back to lose nothing"
    if not survivors:
        return f"{first}; `--rebuild {name}` {backups}"
    seed = f"{name}.SLOT" if len(survivors) > 1 else name
    return (
        f"{first}; `--rebuild {seed}` forms a new group from the data of "
        f"{' or '.join(member.name for member in survivors)}, which may lack acknowledged writes; "
        f"with --from-backups, it {backups}"
    )


def _choose_seed(state: State, survivors: Sequence[MemberData], ref: str) -> MemberData:
    seeds = [member for member in survivors if ref in (member.name, member.consumer.name)]
    if len(seeds) != 1:
        names = ", ".join(member.name for member in survivors) or "none"
        raise Conflict(f"--rebuild needs one of the members that are left: {names}")
    [seed] = seeds
    if ref != seed.name and not all(_is_filled(state, seed, v) for v in seed.replicated.values()):
        raise Conflict(
            f"{seed.name} is not known to have a whole copy: add --from-backups, or try its data "
            f"with `--rebuild {seed.name}`"
        )
    return seed


def _is_filled(state: State, member: MemberData, volume: str) -> bool:
    """Return False for a volume that is missing, or whose last clone was not seen to end."""
    clones = [
        operation
        for operation in list_volume_operations(state, volume, member.consumer.stack)
        if operation.restore and operation.restore.is_installing
        for new in operation.restore.volumes
        if (new.name, new.node_id) == (volume, member.node_id) and new.is_empty
    ]
    last = max(clones, key=lambda operation: operation.sequence, default=None)
    is_cloned = last is None or last.phase is VolumeOperationPhase.COMPLETED
    return is_cloned and has_volume(state, member.node_id, volume) is not False


def _choose_backups(
    state: State, request: MemberRecovery, first: MemberData, node_name: str
) -> tuple[dict[str, StoredSnapshot], list[str]]:
    """Return the snapshots of the group's data, and warnings. Errors: Conflict, NotFound."""
    owner, sources = first.consumer.stack, {}
    warnings = [f"all writes to {first.consumer.name} since its backup are lost"]
    volumes = GroupRequest(
        operation_id=request.operation_id,
        node_name=node_name,
        group=to_data_group([first]),
        owner=owner,
        snapshots=request.snapshots,
        target=None,
        without=first.own,
        use_copies=False if request.is_from_backups else None,
        is_forced=request.is_forced,
        arrivals={},
    )
    for name in first.replicated:
        if isinstance(snapshots := request.snapshots.get(name, ()), str):
            raise Conflict(f"the backups of {name} cannot be listed: {snapshots}")
        if snapshots or find_valid_backup(state, find_backup_record(state, name, owner)):
            choice = choose_backup(state, volumes, name, owner, snapshots)
            sources[name] = choice.stored
            warnings += choice.warnings
        else:
            warnings.append(f"{name} has no backup, and starts empty")
    if not sources:
        raise NoSuchSnapshot(f"{', '.join(first.replicated)} has no backup")
    restored = [RestoredVolume(name=name, snapshot=s.snapshot) for name, s in sources.items()]
    if not request.is_from_backups and (doubts := explain_refusal(state, restored)):
        raise Conflict(f"{doubts}: add --from-backups to restore it anyway")
    return sources, warnings
