"""The constraint enforcer."""

from __future__ import annotations

from collections.abc import Callable

from manager.orchestrator.core.enforcer import CONSTRAINTS_NOT_MET, enforce_constraints
from manager.state.objects.service import Service
from skep.api.types.tasks import Placement
from tests.unit.manager.orchestrator.core.world import World, replicas, spec
from tests.unit.manager.scheduler.core.samples import reserve


def test_tasks_are_rejected_when_node_fails_constraints_or_reservations() -> None:
    """When resources are short, the oldest tasks keep their reservations."""
    world = World(
        spec(
            replicas(2),
            Placement=Placement(Constraints=["node.labels.disk!=hdd"]),
            Resources=reserve(cpus=3),
        ),
        names="a",
    )
    world.settle()
    tasks = world.running()

    world.set_node("a", cpus=4)
    smaller = enforce_constraints(world.nodes["a"], tasks, service_getter(world))
    world.set_node("a", labels={"disk": "hdd"})
    unfit = enforce_constraints(world.nodes["a"], tasks, service_getter(world))

    assert [action.task_id for action in smaller] == [tasks[1].id]
    assert {action.reason for action in unfit} == {CONSTRAINTS_NOT_MET}
    assert len(unfit) == 2


def service_getter(world: World) -> Callable[[str], Service | None]:
    """Return a function that returns the world's only service."""
    return lambda _: world.service


def test_removed_constraints_are_not_enforced() -> None:
    """The node meets the new constraints too, so the task stays; then the old label is removed."""
    service_spec = spec(replicas(1), Placement=Placement(Constraints=["node.labels.a==1"]))
    world = World(service_spec, names="n")
    world.set_node("n", labels={"a": "1", "b": "1"})
    world.settle()
    tasks = world.running()
    world.update(spec(replicas(1), Placement=Placement(Constraints=["node.labels.b==1"])))
    world.settle()

    world.set_node("n", labels={"b": "1"})

    assert tasks == world.running()
    assert enforce_constraints(world.nodes["n"], tasks, service_getter(world)) == []


def test_a_paused_node_that_no_longer_fits_keeps_its_tasks_until_it_is_active() -> None:
    world = World(spec(replicas(1), Placement=Placement(Constraints=["node.labels.a==1"])), "n")
    world.set_node("n", labels={"a": "1"})
    world.settle()
    tasks = world.running()

    world.set_node("n", availability="pause")
    paused = enforce_constraints(world.nodes["n"], tasks, service_getter(world))
    world.set_node("n")

    assert paused == []
    assert [tasks[0].id] == [
        action.task_id
        for action in enforce_constraints(world.nodes["n"], tasks, service_getter(world))
    ]
