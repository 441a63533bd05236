"""Choose the node of each standby copy, and find the copies that nothing needs any more."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from msgspec import Struct, field
from msgspec.structs import replace

from manager.data.core.standby_plans import StandbyPlan, list_standby_plans
from manager.data.core.targets import Demand, choose_node
from manager.inventory.core.locations import has_volume
from manager.orchestrator.claims.core.consumers import State
from manager.scheduler.core.scopes import may_run_on
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.standby_copy import CopiedVolume, StandbyCopy
from manager.state.objects.volume_operation import Cleanup
from manager.state.queries.node_release import has_engine_0_5
from manager.state.queries.node_status import has_session, is_up
from manager.state.queries.scopes import find_stack_scope
from manager.state.queries.volume_ids import list_volume_claims, list_volume_operations
from skep.api.errors import Conflict
from skep.api.types.nodes import NodeState

_MAX_REJECTIONS: Final = 3
"""If passes fail on this many nodes, the cause is probably at the home."""


class CopyPlacement(Struct, frozen=True, kw_only=True):
    """The copies to update, with their plans by id; the copies to create; and those to outdate."""

    current: dict[str, StandbyPlan] = field(default_factory=dict)
    new: list[StandbyCopy] = field(default_factory=list)
    unneeded: list[StandbyCopy] = field(default_factory=list)


def place_copies(state: State, plans: Sequence[StandbyPlan]) -> CopyPlacement:
    """Compare the stored copies with the plans."""
    placement, unprotected = CopyPlacement(), set[tuple[str, str]]()
    for plan in filter(lambda plan: plan.volumes, plans):
        copy = find_current_copy(state, plan)
        if copy is None or explain_unfit(state, plan, copy):
            placement.new.extend(_propose_copy(state, plan))
        if copy is not None:
            placement.current[copy.id] = plan
        if copy is None or not copy.time_ns or copy.error or explain_unfit(state, plan, copy):
            unprotected.update((volume.name, volume.owner) for volume in plan.volumes)
    for copy in state.standby_copies:
        volumes = [volume for volume in copy.volumes if not volume.is_outdated]
        # A rejected copy stays too, so that its node is not chosen again.
        is_useful = bool(copy.time_ns or copy.is_rejected) and _is_permitted(state, copy)
        is_needed = copy.id in placement.current or any(
            (is_useful and (volume.name, volume.owner) in unprotected)
            or _may_be_last_data(state, volume)
            for volume in volumes
        )
        if volumes and not (is_needed and copy.node_id in state.nodes):
            placement.unneeded.append(copy)
    return placement


def store_placement(tx: Transaction, new_id: Callable[[], str]) -> None:
    """Create the missing copies, and outdate the unneeded ones."""
    placement = place_copies(tx, list_standby_plans(tx))
    for copy in placement.new:
        tx.standby_copies.create(replace(copy, id=new_id()))
    for copy in placement.unneeded:
        volumes = [replace(volume, is_outdated=True) for volume in copy.volumes]
        tx.standby_copies.update(replace(copy, volumes=volumes))


def find_current_copy(state: State, plan: StandbyPlan) -> StandbyCopy | None:
    """Return the copy that a plan's passes update: the newest one on a node that fits, if any."""

    def rank(copy: StandbyCopy) -> tuple[bool, bool, int, int]:
        is_fit, node = not explain_unfit(state, plan, copy), state.nodes.get(copy.node_id)
        # Rejected copies take turns, since any of their nodes may get free space.
        order = -copy.failed_ns if copy.is_rejected else copy.time_ns
        return is_fit, is_up(node), order, -copy.meta.created_ns

    return max(_list_matching(state, plan), key=rank, default=None)


def explain_unfit(state: State, plan: StandbyPlan, copy: StandbyCopy) -> str:
    """Return why a copy should be on another node; "" if its node fits, or is only briefly away."""
    node = state.nodes.require(copy.node_id)
    if copy.is_rejected:
        return copy.error
    try:
        if has_session(node) or not is_up(node):
            choose_copy_node(state, plan, [node])
    except Conflict as error:
        return error.message
    return ""


def choose_copy_node(state: State, plan: StandbyPlan, nodes: Sequence[Node]) -> Node:
    """Return the best node on which a plan's services could start. Errors: Conflict."""
    group, home = plan.group, state.nodes.get(plan.group.node_id)
    if home is not None and not has_engine_0_5(home):
        raise Conflict(f"{home.display_name} runs a release before 0.5.0: upgrade it")
    others = [node for node in nodes if node.id != group.node_id]
    capable = [*filter(has_engine_0_5, others)]
    if others and not capable:
        raise Conflict(f"{others[0].display_name} has no engine of release 0.5.0 or newer")
    demand = Demand(
        volumes=plan.names,
        owner=plan.owner,
        source_id=group.node_id,
        slots=group.slots,
        architectures={volume.name: "" for volume in plan.volumes if volume.is_dump},
    )
    permitted = [node for node in capable if _may_hold(state, plan.volumes, node)]
    if capable and not permitted:
        raise Conflict("the volume's scope permits no other node")
    settled = [node for node in permitted if not _has_old_data(state, plan, node)]
    if permitted and not settled:
        raise Conflict(f"{permitted[0].display_name} has yet to set its old data aside")
    return choose_node(state, demand, settled)


def _has_old_data(state: State, plan: StandbyPlan, node: Node) -> bool:
    """Return whether a node has returned with a volume that a takeover there would replace."""
    return is_up(node) and any(
        Cleanup(node_id=node.id, volume=volume.name) in operation.cleanups
        for volume in plan.volumes
        for operation in list_volume_operations(state, volume.name, volume.owner)
        if operation.source_node_id == node.id
    )


def _propose_copy(state: State, plan: StandbyPlan) -> list[StandbyCopy]:
    """Return a new copy on a node that has none, if there is one, and the home can fill it."""
    home = state.nodes.get(plan.group.node_id)
    if home is None or not has_session(home):
        return []
    copies = _list_matching(state, plan)
    if sum(copy.is_rejected for copy in copies) >= _MAX_REJECTIONS:
        return []
    excluded_ids = {copy.node_id for copy in copies}
    nodes = [node for node in state.nodes if node.id not in excluded_ids and has_session(node)]
    try:
        node = choose_copy_node(state, plan, nodes)
    except Conflict:
        return []
    return [
        StandbyCopy(
            id="",
            owner=plan.owner,
            node_id=node.id,
            dump_node_id=plan.dump_node_id,
            volumes=plan.volumes,
        )
    ]


def _list_matching(state: State, plan: StandbyPlan) -> list[StandbyCopy]:
    copies = state.standby_copies.by(volume=plan.names[0])
    return [copy for copy in copies if plan.matches(copy) and _is_permitted(state, copy)]


def _is_permitted(state: State, copy: StandbyCopy) -> bool:
    node = state.nodes.get(copy.node_id)
    return node is not None and _may_hold(state, copy.volumes, node)


def _may_hold(state: State, volumes: Sequence[CopiedVolume], node: Node) -> bool:
    scopes = (find_stack_scope(state, volume.owner) for volume in volumes)
    return all(scope is None or may_run_on(scope, node) for scope in scopes)


def _may_be_last_data(state: State, volume: CopiedVolume) -> bool:
    """Return whether a volume has a home that does not answer, or that lacks the volume."""
    return any(
        (home := state.nodes.get(claim.node_id)) is None
        or home.status.State != NodeState.READY
        or has_volume(state, home.id, volume.name) is False
        for claim in list_volume_claims(state, volume.name, volume.owner)
    )
