"""Invariants of the scheduler on randomly generated clusters."""

from __future__ import annotations

from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from manager.scheduler.core.place import Assignment, Unschedulable
from manager.scheduler.core.scheduler import Scheduler
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.tasks import Placement, TaskSpec, TaskState
from tests.support.examples import scaled
from tests.unit.manager.scheduler.core.samples import (
    CPU,
    assigned_nodes,
    decide,
    discrete,
    new_scheduler,
    node,
    reserve,
    spread_over,
    tasks,
    with_state,
)

ZONES = st.sampled_from(["east", "west", "north"])


@st.composite
def clusters(draw: st.DrawFn) -> list[Node]:
    return [
        node(
            f"n{index}",
            cpus=draw(st.integers(0, 6)),
            generic=[discrete("gpu", draw(st.integers(0, 3)))],
            labels={"zone": draw(ZONES), "rack": draw(st.sampled_from("12"))},
            availability=draw(st.sampled_from(["active", "active", "active", "drain"])),
        )
        for index in range(draw(st.integers(0, 6)))
    ]


@st.composite
def services(draw: st.DrawFn) -> list[Task]:
    waiting = []
    for name in "abc"[: draw(st.integers(1, 3))]:
        preferences = draw(st.sampled_from([(), ("zone",), ("zone", "rack")]))
        placement = Placement(
            Constraints=draw(st.sampled_from([[], ["node.labels.zone!=west"]])),
            MaxReplicas=draw(st.integers(0, 2)),
            Preferences=spread_over(*preferences).Preferences,
        )
        port = PortConfig(Protocol="tcp", TargetPort=1, PublishedPort=1, PublishMode="host")
        gpus = draw(st.integers(0, 1))
        spec = TaskSpec(
            Placement=placement,
            Resources=reserve(draw(st.integers(0, 3)), generic=[discrete("gpu", gpus)] * gpus),
        )
        ports = [port] if draw(st.booleans()) else []
        waiting += tasks(name, draw(st.integers(0, 8)), spec=spec, ports=ports)
    return waiting


def reserved(task: Task) -> tuple[int, int]:
    reservations = task.spec.Resources.Reservations if task.spec.Resources else None
    return (reservations.NanoCPUs, len(reservations.GenericResources)) if reservations else (0, 0)


def may_take(target: Node, task: Task, neighbors: list[Task]) -> bool:
    """Return whether a node may take a task beside others, by a naive implementation."""
    placement = task.spec.Placement or Placement()
    same = [other for other in neighbors if other.service_id == task.service_id]
    (gpus,) = target.description.Resources.GenericResources
    gpu_count = gpus.DiscreteResourceSpec.Value if gpus.DiscreteResourceSpec else 0
    return (
        target.spec.Availability == "active"
        and (not placement.Constraints or target.spec.Labels["zone"] != "west")
        and sum(reserved(other)[0] for other in (*neighbors, task))
        <= target.description.Resources.NanoCPUs
        and sum(reserved(other)[1] for other in (*neighbors, task)) <= gpu_count
        and not (placement.MaxReplicas and len(same) >= placement.MaxReplicas)
        and not (task.endpoint.Ports and any(other.endpoint.Ports for other in neighbors))
    )


@settings(deadline=None)
@given(clusters(), services())
def test_every_assignment_is_valid_and_no_schedulable_task_stays_pending(
    nodes: list[Node], waiting: list[Task]
) -> None:
    by_id = {task.id: task for task in waiting}
    tasks_by_node: dict[str, list[Task]] = {item.id: [] for item in nodes}
    by_name = {item.id: item for item in nodes}

    decisions = decide(new_scheduler(nodes, waiting))

    assert sorted(by_id) == sorted(item.task_id for item in decisions)
    for decision in decisions:
        if isinstance(decision, Assignment):
            task, target = by_id[decision.task_id], by_name[decision.node_id]
            assert may_take(target, task, tasks_by_node[target.id])
            tasks_by_node[target.id].append(task)
    for decision in decisions:
        if isinstance(decision, Unschedulable):
            task = by_id[decision.task_id]
            assert not any(may_take(item, task, tasks_by_node[item.id]) for item in nodes)


@settings(deadline=None)
@given(
    st.lists(st.tuples(ZONES, st.sampled_from("12")), min_size=1, max_size=8),
    st.integers(1, 30),
)
def test_shares_differ_by_one_at_most_on_every_level(
    labels: list[tuple[str, str]], count: int
) -> None:
    nodes = [
        node(f"n{index}", labels={"zone": zone, "rack": rack})
        for index, (zone, rack) in enumerate(labels)
    ]
    spec = TaskSpec(Placement=spread_over("zone", "rack"))

    placed = assigned_nodes(decide(new_scheduler(nodes, tasks("web", count, spec=spec))))

    paths = {item.id: (*label, item.id) for item, label in zip(nodes, labels, strict=True)}
    for depth in range(3):
        shares: dict[Any, dict[str, int]] = {}
        for path in paths.values():
            shares.setdefault(path[:depth], {}).setdefault(path[depth], 0)
        for node_id in placed.values():
            shares[paths[node_id][:depth]][paths[node_id][depth]] += 1
        for parts in shares.values():
            assert max(parts.values()) - min(parts.values()) <= 1


class SchedulerModel(RuleBasedStateMachine):
    """The heaps choose the same node as a full scan, after any sequence of operations."""

    def __init__(self) -> None:
        super().__init__()
        self.scheduler = Scheduler()
        self.nodes: list[Node] = []
        self.running: dict[str, Task] = {}
        self.task_count = 0

    @rule(cpus=st.integers(1, 6))
    def add_node(self, cpus: int) -> None:
        added = node(f"n{len(self.nodes)}", cpus=cpus)
        self.nodes.append(added)
        self.scheduler.set_node(added)

    @rule(service=st.sampled_from("ab"), count=st.integers(1, 6), cpus=st.integers(0, 2))
    def place(self, service: str, count: int, cpus: int) -> None:
        version = (service, cpus)
        spec = TaskSpec(Resources=reserve(cpus))
        waiting = tasks(service, count, spec=spec, first=self.task_count)
        self.task_count += count
        waiting = [with_state(pending, TaskState.PENDING, spec_version=cpus) for pending in waiting]
        for task in waiting:
            self.scheduler.set_task(task, 0)
        assigned = assigned_nodes(decide(self.scheduler))
        for task in waiting:
            expected = self._best(version[0], cpus)
            assert assigned.get(task.id) == expected
            if expected is None:
                self.scheduler.remove_task(task)
                continue
            placed = with_state(task, TaskState.RUNNING, node_id=expected)
            self.running[task.id] = placed
            self.scheduler.set_task(placed, 0)

    @rule(data=st.data())
    def end_task(self, data: st.DataObject) -> None:
        if not self.running:
            return
        task = self.running.pop(data.draw(st.sampled_from(sorted(self.running))))
        self.scheduler.set_task(with_state(task, TaskState.COMPLETE), 0)

    @rule(data=st.data(), cpus=st.integers(1, 6), availability=st.sampled_from(["active", "pause"]))
    def change_node(self, data: st.DataObject, cpus: int, availability: str) -> None:
        if self.nodes:
            order = data.draw(st.integers(0, len(self.nodes) - 1))
            self.nodes[order] = node(f"n{order}", cpus=cpus, availability=availability)
            self.scheduler.set_node(self.nodes[order])

    def _best(self, service: str, cpus: int) -> str | None:
        """Return the best node according to a full scan."""
        keys = []
        for order, candidate in enumerate(self.nodes):
            neighbors = [other for other in self.running.values() if other.node_id == candidate.id]
            used = sum(reserved(other)[0] for other in neighbors)
            fits = not cpus or used + cpus * CPU <= candidate.description.Resources.NanoCPUs
            if fits and candidate.spec.Availability == "active":
                same = sum(other.service_id == service for other in neighbors)
                keys.append((same, len(neighbors), order))
        return self.nodes[min(keys)[2]].id if keys else None

    @invariant()
    def no_work_is_pending(self) -> None:
        assert not self.scheduler.has_work


TestSchedulerModel = SchedulerModel.TestCase
TestSchedulerModel.settings = settings(max_examples=scaled(60), stateful_step_count=30)
