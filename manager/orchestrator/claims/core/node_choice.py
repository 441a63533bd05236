"""Choose the node to pin new shared data to. It needs room for all tasks that mount the data.

A *consumer* is a service or slot that mounts the data. They form a *group*, which shares a node.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import State, VolumeConsumer
from manager.orchestrator.claims.core.mounts import DataKind
from manager.orchestrator.core.new_task import new_task, with_preview_id
from manager.orchestrator.core.view import ServiceView
from manager.scheduler.core.node_info import NodeInfo
from manager.scheduler.core.pipeline import FilterPipeline
from manager.scheduler.core.requirements import Requirements, build_requirements
from manager.scheduler.core.scopes import list_scope_constraints
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.queries.node_status import assume_registered
from manager.state.queries.scopes import find_scope
from manager.state.queries.targets import is_live_task
from manager.state.queries.volume_ids import find_namesake_nodes
from skep.api.types.tasks import TaskState

_MAX_SIMULATED_TASKS: Final = 1000


class _TaskDemand(Struct, frozen=True):
    """The tasks of one consumer. A job has count 0, since it needs capacity only temporarily."""

    requirements: Requirements
    pipeline: FilterPipeline
    count: int


def count_tasks(group: Sequence[VolumeConsumer]) -> int:
    """Return the number of tasks that a group of consumers runs on the node with their data."""
    return sum(max(_count_replicas(consumer), 1) for consumer in group)


def list_suitable_nodes(state: State, group: Sequence[VolumeConsumer]) -> list[Node]:
    """Return the schedulable nodes that meet the constraints of all consumers."""
    infos = [NodeInfo(assume_registered(node), 0) for node in state.nodes]
    for demand in _list_demands(state, group):
        infos = demand.pipeline.filter_static(infos)
    return [info.node for info in infos]


def iter_nodes_with_capacity(
    state: State, group: Sequence[VolumeConsumer], nodes: Sequence[Node]
) -> Iterator[Node]:
    """Yield each node in `nodes` that has enough free resources and ports for the group."""
    demands, names = _list_demands(state, group), {consumer.name for consumer in group}
    needs_capacity = any(demand.pipeline.has_dynamic_filters for demand in demands)
    for node in nodes:
        info = NodeInfo(node, 0)
        for task in state.tasks.by(node=node.id) if needs_capacity else ():
            is_active = is_live_task(task) and task.desired_state <= TaskState.COMPLETE
            if is_active and task.service_name not in names:
                info.add(task, build_requirements(task))
        if not needs_capacity or all(_try_place(info, demand) for demand in demands):
            yield node


def choose_group_node(
    state: State, group: Sequence[VolumeConsumer], preferred_ids: Sequence[str]
) -> str:
    """Return the id of the best node for a group, trying the preferred nodes first.

    preferred_ids:  node ids, best first; the last id is the scheduler's choice.
    """
    ranks = {node_id: rank for rank, node_id in enumerate(dict.fromkeys(preferred_ids))}
    avoided_ids = {
        node_id
        for consumer in group
        for node_id in find_namesake_nodes(
            state, (m.source for m in consumer.mounts if m.kind is DataKind.VOLUME), consumer.stack
        )
    }
    nodes = sorted(
        list_suitable_nodes(state, group),
        key=lambda n: (
            n.id in avoided_ids,
            ranks.get(n.id, len(preferred_ids)),
            state.tasks.count(node=n.id),
            n.id,
        ),
    )
    best = next(iter_nodes_with_capacity(state, group, nodes), nodes[0] if nodes else None)
    return preferred_ids[-1] if best is None else best.id


def _try_place(info: NodeInfo, demand: _TaskDemand) -> bool:
    for number in range(min(demand.count, _MAX_SIMULATED_TASKS)):
        if not demand.pipeline.has_capacity(info):
            return False
        info.assign(f"{demand.requirements.service_id}.{number}", demand.requirements)
    return demand.count > 0 or demand.pipeline.has_capacity(info)


def _list_demands(state: State, group: Sequence[VolumeConsumer]) -> list[_TaskDemand]:
    """Return the demands of the jobs, which usually run first, then the services' demands."""
    demands = []
    for consumer in sorted(group, key=_count_replicas):
        service = Service(id=consumer.name, spec=consumer.spec, owner=consumer.stack)
        task = new_task(ServiceView(service=service), "", 0, desired=TaskState.RUNNING, slot=1)
        task = with_preview_id(state, task)
        task = replace(task, endpoint=replace(task.endpoint, Ports=task.endpoint.Spec.Ports))
        requirements = build_requirements(task, list_scope_constraints(find_scope(state, service)))
        demands.append(
            _TaskDemand(requirements, FilterPipeline(requirements), _count_replicas(consumer))
        )
    return demands


def _count_replicas(consumer: VolumeConsumer) -> int:
    replicated = consumer.spec.Mode.Replicated
    return 0 if replicated is None else 1 if replicated.Replicas is None else replicated.Replicas
