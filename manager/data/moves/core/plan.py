"""Plan moves: find the volumes that go together, choose their node, and refuse a bad move."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence

from msgspec.structs import replace

from manager.data.core.groups import (
    DataGroup,
    add_member_data,
    claim_group,
    find_group,
    index_slots,
    list_tied_members,
)
from manager.data.core.locations import DataLocation, locate_data
from manager.data.core.targets import Demand, choose_node
from manager.data.operations.core.machine import find_conflict, start_operation
from manager.data.operations.core.tasks import list_tasks
from manager.inventory.core.locations import has_volume
from manager.inventory.core.mounts import list_task_mounts
from manager.orchestrator.claims.core.consumers import State, VolumeConsumer, get_task_consumer
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node, node_volume_id
from manager.state.objects.task import Task
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.databases import find_task_database
from manager.state.queries.node_release import has_engine_0_4
from manager.state.queries.node_status import get_node_name, is_up
from manager.state.queries.replication import is_replication_group
from manager.state.queries.scopes import may_use_volume
from manager.state.queries.targets import is_live_task, is_target
from manager.state.queries.volume_operations import VolumeBusy
from skep.api.errors import Conflict
from skep.api.labels.table.services import MOVE_FLUSH
from skep.api.types.data.node_volumes import VolumeStorage
from skep.api.types.data.volume_operations import VolumeOperationKind


class MoveRefused(Conflict):
    """A volume cannot be moved, and nothing has changed."""

    def __init__(self, volume: str, reason: str) -> None:
        super().__init__(f"cannot move {volume}: {reason}")


def start_moves(
    tx: Transaction,
    locations: Sequence[DataLocation],
    target: Node | None,
    new_id: Callable[[], str],
    avoided_ids: Collection[str] = (),
    *,
    may_leave_members: bool = False,
) -> list[VolumeOperation]:
    """Start a move for each group of volumes. A move that is in progress is returned as it is.

    Without a target, each group goes to the best node that suits it, outside `avoided_ids`.
    may_leave_members:  a member of a replication group stays if no node suits it.
    Errors:  MoveRefused, VolumeBusy.
    """
    moves: dict[str, VolumeOperation] = {}
    arrivals: dict[str, list[VolumeConsumer]] = {}
    index = index_slots(tx)
    for location in locations:
        if target is not None and location.node_id == target.id:
            continue
        group = add_member_data(tx, find_group(tx, location, index), index)
        move = VolumeOperation(
            id=new_id(),
            owner=location.owner,
            volumes=_list_volumes(tx, group),
            source_node_id=location.node_id,
        )
        other = find_conflict(tx, move)
        is_same = other is not None and other.kind is VolumeOperationKind.MOVE
        if other is not None and is_same and (target is None or target.id == other.target_node_id):
            moves[other.id] = other
            continue
        _check_source(tx, location, group)
        others = [node for node in tx.nodes if node.id not in (group.node_id, *avoided_ids)]
        try:
            node = _choose_target(tx, location, group, [target] if target else others, arrivals)
        except MoveRefused:
            if may_leave_members and _has_only_members(tx, group):
                continue
            raise
        arrivals.setdefault(node.id, []).extend(group.slots)
        move = replace(move, target_node_id=node.id, claim_ids=claim_group(tx, group))
        moves[move.id] = start_operation(tx, move)
    return [*moves.values()]


def _has_only_members(state: State, group: DataGroup) -> bool:
    services = [state.services.find(name=slot.name) for slot in group.slots]
    return bool(services) and all(s and is_replication_group(s.spec) for s in services)


def check_move(state: State, move: VolumeOperation) -> None:
    """Check that a move in progress can still end well. Errors: MoveRefused."""
    location = locate_data(state, move.volumes[0], owner=move.owner)
    group = add_member_data(state, find_group(state, location))
    target = state.nodes.get(move.target_node_id)
    if new := [
        name for name in group.sources if name not in move.volumes and _is_kept(state, group, name)
    ]:
        raise MoveRefused(location.name, f"its services now also mount {new[0]}: start a new move")
    if target is None:
        raise MoveRefused(location.name, "the target node was removed from the swarm")
    _choose_target(state, location, group, [target], {})


def explain_queue(state: State, move: VolumeOperation) -> str:
    """Return which move goes first. Moves from one node take turns, so that each stop is short."""
    for other in state.volume_operations:
        is_earlier = (other.sequence, other.id) < (move.sequence, move.id)
        is_rival = other.kind is move.kind and other.source_node_id == move.source_node_id
        if other.is_active and is_earlier and is_rival:
            return f"waits for the {other.title}"
    return ""


def list_flush_commands(state: State, move: VolumeOperation) -> list[tuple[Task, str]]:
    """Return the healthy tasks with a move's data whose services have a flush command."""
    return [
        (task, command)
        for task in list_tasks(state, move)
        if is_target(task) and task.node_id == move.source_node_id and task.one_off is None
        if (command := _find_flush_command(state, task))
    ]


def _find_flush_command(state: State, task: Task) -> str:
    own = MOVE_FLUSH.read(state.services.require(task.service_id).spec.Labels)
    database = find_task_database(state, task)
    return database.build_flush() if database and not own else own


def _list_volumes(state: State, group: DataGroup) -> list[str]:
    return [name for name in group.sources if _is_kept(state, group, name)] or group.sources[:1]


def _is_kept(state: State, group: DataGroup, source: str) -> bool:
    """Return whether the group's node may have the data. A claim also lists earlier volumes."""
    return source.startswith("/") or has_volume(state, group.node_id, source) is not False


def _check_source(state: State, location: DataLocation, group: DataGroup) -> None:
    name, node = location.name, state.nodes.get(location.node_id)
    if node is None or not is_up(node):
        hostname = location.claims[0].hostname if node is None else node.display_name
        raise MoveRefused(
            name,
            f"{hostname} {'is down' if node else 'has left the swarm'}: bring it back, or restore "
            f"its backups with `skep node recover {hostname}`",
        )
    if not has_engine_0_4(node):
        raise MoveRefused(name, f"{node.display_name} runs a release before 0.4.0: upgrade it")
    mounted = {name, *(mount.source for slot in group.slots for mount in slot.mounts)}
    for source in group.sources:
        is_mounted = source in mounted
        if reason := _explain_immovable(
            state, group, source, location.owner, is_mounted=is_mounted
        ):
            raise MoveRefused(name, reason)
    for task in filter(is_live_task, state.tasks.by(node=node.id)):
        used = {mount.name for mount in list_task_mounts(task)} & {*group.sources}
        if used and get_task_consumer(state, task) is None:
            # An operation's own task follows no claim either, but it ends with the operation.
            if task.one_off and (other := state.volume_operations.get(task.one_off.operation_id)):
                raise VolumeBusy(other)
            raise MoveRefused(
                name,
                f"{task.service_name} mounts {min(used)}, and would not follow it: that service is "
                "global, or has the label skep.stateful=false",
            )


def _explain_immovable(
    state: State, group: DataGroup, source: str, owner: str, *, is_mounted: bool
) -> str:
    node_name = get_node_name(state, group.node_id)
    if source.startswith("/"):
        return (
            f"its services also keep data in the folder {source}, and only volumes can be moved: "
            "copy their data by hand, and use `skep volume set-home`"
        )
    copy = state.node_volumes.get(node_volume_id(group.node_id, source))
    if copy is not None and copy.storage != VolumeStorage.LOCAL:
        return f"{source} is not on the disk of {node_name}: `skep volume set-home` needs no copy"
    if any(c.node_id != group.node_id for c in group.claims if source in c.sources):
        return f"its services also need {source}, whose home is not {node_name}"
    is_bound = any(source in claim.volumes for claim in group.claims)
    if is_mounted and is_bound and not _is_kept(state, group, source):
        return f"{node_name} does not have the volume {source}: restore it, or release its claim"
    others = (c for c in state.node_volumes.by(volume=source) if c.node_id != group.node_id)
    if source in group.unclaimed and any(
        may_use_volume(state, owner, source, c.owner) for c in others
    ):
        return (
            f"its services also mount {source}, which has no home and is on other nodes too: use "
            f"`skep volume adopt {source} NODE`, or label it skep.volume=cache"
        )
    return ""


def _choose_target(
    state: State,
    location: DataLocation,
    group: DataGroup,
    nodes: Sequence[Node],
    arrivals: Mapping[str, Sequence[VolumeConsumer]],
) -> Node:
    names = {slot.name for slot in group.slots}
    followers = [m for m in list_tied_members(state, group.slots) if m.name not in names]
    demand = Demand(
        volumes=group.sources,
        owner=location.owner,
        source_id=group.node_id,
        slots=[*group.slots, *followers],
        arrivals=arrivals,
    )
    try:
        return choose_node(state, demand, nodes)
    except Conflict as error:
        raise MoveRefused(location.name, error.message) from error
