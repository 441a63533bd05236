"""Global services: one task on every node that fits."""

from __future__ import annotations

from skep.api.types.tasks import Placement, TaskState
from tests.unit.manager.orchestrator.core.world import GLOBAL, World, end_task, spec

S = TaskState


def test_a_global_service_is_on_every_node_that_fits() -> None:
    world = World(spec(GLOBAL, Placement=Placement(Constraints=["node.hostname!=c"])))
    world.set_node("d", availability="pause")

    world.settle()

    assert sorted(task.node_id for task in world.running()) == ["a", "b"]
    world.set_node("e")
    world.settle()
    assert sorted(task.node_id for task in world.running()) == ["a", "b", "e"]


def test_a_global_service_leaves_nodes_that_no_longer_fit() -> None:
    constraint = Placement(Constraints=["node.labels.off!=yes"])
    world = World(spec(GLOBAL, Placement=constraint))
    world.settle()

    world.set_node("a", labels={"off": "yes"})
    world.set_node("b", availability="drain")
    del world.nodes["c"]
    world.settle()
    running_before = list(world.running())
    world.set_node("a")
    world.set_node("b")
    world.settle()

    assert running_before == []
    assert sorted(task.node_id for task in world.running()) == ["a", "b"]


def test_a_failed_task_of_a_global_service_is_replaced_on_its_node() -> None:
    world = World(spec(GLOBAL))
    world.settle()

    task = end_task(world)
    world.settle()

    assert sorted(running.node_id for running in world.running()) == ["a", "b", "c"]
    assert task.id not in {running.id for running in world.running()}
