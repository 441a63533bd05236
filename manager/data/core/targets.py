"""Choose the node that gets moved or restored volumes, and explain why another cannot take them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from msgspec import Struct, field
from msgspec.structs import replace

from manager.data.core.groups import list_tied_members
from manager.orchestrator.claims.core.architectures import (
    explain_other_architecture,
    find_volume_architecture,
)
from manager.orchestrator.claims.core.consumers import State, VolumeConsumer, list_slots
from manager.orchestrator.claims.core.node_choice import (
    iter_nodes_with_capacity,
    list_suitable_nodes,
)
from manager.scheduler.core.scopes import may_run_on
from manager.state.objects.node import Node, node_volume_id
from manager.state.objects.restore import RestoredVolume
from manager.state.queries.node_release import has_engine_0_4
from manager.state.queries.node_status import assume_registered, is_up
from manager.state.queries.scopes import find_stack_scope
from manager.state.queries.targets import is_live_task
from skep.api.errors import Conflict
from skep.api.types.data.node_volumes import VolumeStorage
from skep.api.types.nodes import NodeAvailability, NodeState, has_engine


class Demand(Struct, frozen=True, kw_only=True):
    """What volumes need of a node.

    source_id:  the node that has their present data, if any.
    slots:      the replicas that mount them.
    loaders:    the services whose one-off tasks load their dumps.
    arrivals:   the replicas that other groups of the same request bring, by the node's id.
    architectures:  by volume, that of the data which replaces its present files; "" if portable.
    """

    volumes: list[str]
    owner: str
    source_id: str
    slots: list[VolumeConsumer]
    loaders: list[VolumeConsumer] = field(default_factory=list)
    arrivals: Mapping[str, Sequence[VolumeConsumer]] = field(default_factory=dict)
    architectures: Mapping[str, str] = field(default_factory=dict)


def map_architectures(volumes: Iterable[RestoredVolume]) -> dict[str, str]:
    """Return the architectures that the sources of a restore are known to have, for a `Demand`."""
    return {
        volume.name: volume.snapshot.Architecture if volume.snapshot else ""
        for volume in volumes
        # A kept copy is restored on the node that has written it.
        if volume.load
        or (volume.copy and not volume.standby)
        or (volume.snapshot and (volume.snapshot.IsDump or volume.snapshot.Architecture))
    }


def choose_node(state: State, demand: Demand, nodes: Sequence[Node]) -> Node:
    """Return the best of the nodes that fit. Errors: Conflict if none does.

    Replicas of one service stay apart. Otherwise a stack's volumes stay together, since a service
    that is deployed later may mount several of them.
    """
    names = {slot.name for slot in demand.slots}
    stack_node_ids = {c.node_id for c in state.claims.by(owner=demand.owner) if demand.owner}
    members = list_tied_members(state, demand.slots)
    member_node_ids = {n.id for n in list_suitable_nodes(state, members)} if members else set()

    def rank(node: Node) -> tuple[bool, bool, bool, bool, int, str]:
        tasks, arrivals = state.tasks.by(node=node.id), demand.arrivals.get(node.id, ())
        services = {t.service_name for t in tasks if is_live_task(t)} | {s.name for s in arrivals}
        return (
            node.id not in member_node_ids,
            bool(names & services) and not members,
            any(node_volume_id(node.id, name) in state.node_volumes for name in demand.volumes),
            node.id not in stack_node_ids and all(s.stack != demand.owner for s in arrivals),
            len(tasks) + len(arrivals),
            node.display_name,
        )

    consumers = {consumer.name: consumer for consumer in (*demand.slots, *demand.loaders)}
    suitable_ids = {
        name: {node.id for node in list_suitable_nodes(state, [consumer])}
        for name, consumer in consumers.items()
    }
    reasons = []
    for node in sorted(nodes, key=rank):
        reason = (
            _explain_unusable(state, demand, node)
            or _explain_name_conflict(state, demand, node)
            or _explain_constraints(suitable_ids, node)
            or explain_architectures(state, demand, node)
            or _explain_no_room(state, demand, node)
        )
        if not reason:
            return node
        reasons.append(reason)
    raise Conflict("; ".join(reasons[:3]) or "the swarm has no other node")


def explain_architectures(state: State, demand: Demand, node: Node) -> str:
    """Return why a node cannot read a database's files among the volumes; "" if it can."""
    for name in demand.volumes:
        if (needed := demand.architectures.get(name)) is None:
            needed = find_volume_architecture(state, name, demand.owner, demand.slots)
        if reason := explain_other_architecture(state, name, needed, node):
            return reason
    return ""


def _explain_unusable(state: State, demand: Demand, node: Node) -> str:
    name, scope = node.display_name, find_stack_scope(state, demand.owner)
    if assume_registered(node).status.State != NodeState.READY:
        return f"{name} {'is not ready' if is_up(node) else 'is down'}"
    if not has_engine(node.description):
        return f"{name} has no engine"
    if not has_engine_0_4(node):
        return f"{name} runs a release before 0.4.0"
    needs_tasks = demand.slots or demand.loaders or node.id != demand.source_id
    if needs_tasks and node.spec.Availability != NodeAvailability.ACTIVE:
        return f"{name} takes no tasks until `skep node activate {name}`"
    if scope is not None and not may_run_on(scope, node):
        return f"the keys 'nodes' and 'managers' of the scope {scope.Name} exclude {name}"
    return ""


def _explain_constraints(suitable_ids: Mapping[str, set[str]], node: Node) -> str:
    unmet = [service for service, ids in suitable_ids.items() if node.id not in ids]
    return f"{node.display_name} does not meet the constraints of {unmet[0]}" if unmet else ""


def _explain_name_conflict(state: State, demand: Demand, node: Node) -> str:
    scope, is_new_home = find_stack_scope(state, demand.owner), node.id != demand.source_id
    for volume in demand.volumes:
        copy = state.node_volumes.get(node_volume_id(node.id, volume))
        is_claimed = any(claim.node_id == node.id for claim in state.claims.by(source=volume))
        is_foreign = copy is not None and find_stack_scope(state, copy.owner) is not scope
        if is_new_home and (is_claimed or is_foreign):
            return f"{node.display_name} has another volume named {volume}"
        if copy is not None and copy.storage != VolumeStorage.LOCAL:
            return f"the volume {volume} of {node.display_name} is not on its own disk"
    return ""


def _explain_no_room(state: State, demand: Demand, node: Node) -> str:
    if node.id == demand.source_id:
        return ""
    consumers = _count_replicas(state, node, [*demand.slots, *demand.arrivals.get(node.id, ())])
    if next(iter_nodes_with_capacity(state, consumers, [node]), None) is None:
        services = ", ".join(sorted({slot.name for slot in demand.slots}))
        return f"{node.display_name} has no room for the tasks of {services}"
    return ""


def _count_replicas(
    state: State, node: Node, slots: Sequence[VolumeConsumer]
) -> list[VolumeConsumer]:
    """Return each service with the number of replicas that it would have on a node."""
    tasks = [task for task in state.tasks.by(node=node.id) if is_live_task(task)]
    consumers = []
    for name, consumer in {slot.name: slot for slot in slots}.items():
        spec = consumer.spec
        if spec.Mode.Replicated is not None and len(list_slots(state, consumer)) > 1:
            numbers = {slot.slot for slot in slots if slot.name == name}
            numbers |= {task.slot for task in tasks if task.service_name == name}
            mode = replace(spec.Mode.Replicated, Replicas=len(numbers))
            spec = replace(spec, Mode=replace(spec.Mode, Replicated=mode))
        consumers.append(replace(consumer, spec=spec))
    return consumers
