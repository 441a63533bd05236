"""Sample nodes and tasks for scheduler tests."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from manager.scheduler.core.place import Assignment, Decision, Unschedulable
from manager.scheduler.core.scheduler import Scheduler
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from skep.api.types.cluster_networks import Endpoint, PortConfig
from skep.api.types.nodes import (
    EngineDescription,
    NodeDescription,
    NodeRole,
    NodeSpec,
    NodeStatus,
    Platform,
    PluginDescription,
)
from skep.api.types.resources import (
    DiscreteGenericResource,
    GenericResource,
    NamedGenericResource,
    ResourceObject,
    ResourceRequirements,
)
from skep.api.types.tasks import (
    Placement,
    PlacementPreference,
    SpreadOver,
    TaskSpec,
    TaskState,
    TaskStatus,
)

CPU = 10**9
GIB = 1 << 30


def node(
    name: str,
    *,
    cpus: int = 8,
    memory: int = 16 * GIB,
    generic: list[GenericResource] | None = None,
    labels: dict[str, str] | None = None,
    state: str = "ready",
    availability: str = "active",
    architecture: str = "x86_64",
    plugins: list[PluginDescription] | None = None,
) -> Node:
    """Return a node; its id is its name."""
    return Node(
        id=name,
        role=NodeRole.WORKER,
        spec=NodeSpec(Role="worker", Availability=availability, Labels=labels or {}),
        description=NodeDescription(
            Hostname=name,
            Platform=Platform(architecture, "linux"),
            Resources=ResourceObject(
                NanoCPUs=cpus * CPU, MemoryBytes=memory, GenericResources=generic or []
            ),
            Engine=EngineDescription(Plugins=plugins or []),
        ),
        status=NodeStatus(State=state),
    )


def reserve(
    cpus: float = 0, memory: int = 0, generic: list[GenericResource] | None = None
) -> ResourceRequirements:
    """Return resources that a task reserves."""
    return ResourceRequirements(
        Reservations=ResourceObject(
            NanoCPUs=int(cpus * CPU), MemoryBytes=memory, GenericResources=generic or []
        )
    )


def discrete(kind: str, count: int) -> GenericResource:
    """Return a discrete generic resource."""
    return GenericResource(DiscreteResourceSpec=DiscreteGenericResource(kind, count))


def named(kind: str, name: str) -> GenericResource:
    """Return a named generic resource."""
    return GenericResource(NamedResourceSpec=NamedGenericResource(kind, name))


def spread_over(*labels: str) -> Placement:
    """Return a placement that spreads tasks over node labels."""
    return Placement(
        Preferences=[PlacementPreference(SpreadOver(f"node.labels.{label}")) for label in labels]
    )


def tasks(
    service: str,
    count: int,
    *,
    spec: TaskSpec | None = None,
    ports: list[PortConfig] | None = None,
    node_id: str = "",
    first: int = 1,
) -> list[Task]:
    """Return pending tasks of one service."""
    shared = spec or TaskSpec()
    return [
        Task(
            id=f"{service}.{slot}",
            service_id=service,
            slot=slot,
            node_id=node_id,
            spec=shared,
            desired_state=TaskState.RUNNING,
            status=TaskStatus(State=TaskState.PENDING),
            endpoint=Endpoint(Ports=ports or []),
        )
        for slot in range(first, first + count)
    ]


def new_scheduler(nodes: list[Node], waiting: list[Task]) -> Scheduler:
    """Return a scheduler with these nodes and tasks."""
    scheduler = Scheduler()
    for cluster_node in nodes:
        scheduler.set_node(cluster_node)
    for task in waiting:
        scheduler.set_task(task, 0)
    return scheduler


def decide(scheduler: Scheduler, now_ns: int = 0) -> list[Decision]:
    """Return all decisions."""
    return [decision for batch in scheduler.schedule(now_ns) for decision in batch]


def assigned_nodes(decisions: list[Decision]) -> dict[str, str]:
    """Return the node of each assigned task."""
    return {
        decision.task_id: decision.node_id
        for decision in decisions
        if isinstance(decision, Assignment)
    }


def reasons(decisions: list[Decision]) -> dict[str, str]:
    """Return the reason for each task that stays pending."""
    return {
        decision.task_id: decision.reason
        for decision in decisions
        if isinstance(decision, Unschedulable)
    }


def counts(decisions: list[Decision]) -> dict[str, int]:
    """Return how many tasks each node got."""
    tasks_per_node: dict[str, int] = {}
    for node_id in assigned_nodes(decisions).values():
        tasks_per_node[node_id] = tasks_per_node.get(node_id, 0) + 1
    return tasks_per_node


def with_state(task: Task, state: TaskState, **parts: Any) -> Task:
    """Return a task in another state."""
    return replace(task, **{"status": TaskStatus(State=state), **parts})
