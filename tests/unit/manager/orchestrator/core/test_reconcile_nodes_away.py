"""Nodes that go down and return: no slot runs twice on a node, and tasks stay where possible."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from skep.api.types.container_spec import ContainerSpec
from skep.api.types.tasks import Placement, RestartPolicy, TaskState
from skep.process.times import SECOND_NS
from tests.unit.manager.orchestrator.core.world import GLOBAL, World, replicas, spec

S = TaskState
ON_A = Placement(Constraints=["node.labels.disk==ssd"])
ONCE = RestartPolicy(Condition="none")


def pinned_world(**parts: object) -> World:
    """Return a world whose service fits node a alone, and runs there."""
    world = World(spec(replicas(1), Placement=ON_A, **parts))  # type: ignore[arg-type] # fields of spec
    world.schedule = lambda: schedule_on_a(world)  # type: ignore[method-assign] # a fake
    world.set_node("a", labels={"disk": "ssd"})
    world.settle()
    return world


def schedule_on_a(world: World) -> None:
    """Place tasks on node a, if it is up."""
    if world.nodes["a"].status.State != "ready":
        return
    for task in [
        candidate for candidate in world.tasks.values() if candidate.status.State is S.NEW
    ]:
        world.tasks[task.id] = replace(task, node_id="a")
        world.set_state(task.id, S.PENDING)
        world.set_state(task.id, S.ASSIGNED)


def test_task_without_another_suitable_node_survives_node_downtime() -> None:
    """Its container kept running, so a database need not be restarted."""
    world = pinned_world()
    (before,) = world.running()

    world.set_node("a", labels={"disk": "ssd"}, state="down")
    world.pass_time(3600)
    world.settle()
    world.set_node("a", labels={"disk": "ssd"})
    world.settle()

    assert [*world.tasks] == [before.id]
    assert [task.id for task in world.running()] == [before.id]


def test_a_task_that_waits_for_its_node_moves_once_another_fits() -> None:
    world = pinned_world()
    world.set_node("a", labels={"disk": "ssd"}, state="down")
    world.settle()
    del world.schedule  # type: ignore[misc] # places tasks on any node again

    world.set_node("b", labels={"disk": "ssd"})
    world.set_node("c", availability="drain")
    world.settle()

    assert [task.node_id for task in world.running() if task.node_id != "a"] == ["b"]


@pytest.mark.parametrize("away_s", [5, 3600])
def test_new_task_on_a_returned_node_waits_until_the_old_one_has_stopped(away_s: int) -> None:
    """Both would write to one volume. Downtime does not count towards the stop timeout."""
    world = pinned_world(restart=ONCE)
    (old,) = world.running()
    world.set_node("a", labels={"disk": "ssd"}, state="down")
    world.settle()
    world.pass_time(away_s)

    world.set_node("a", labels={"disk": "ssd"})
    for _ in range(9):
        world.orchestrate()
        world.schedule()
        for task_id in world.tasks.keys() - {old.id}:
            world.step_agent(task_id)
    (new,) = (task for task in world.tasks.values() if task.id != old.id)

    assert (
        world.tasks[old.id].status.State,
        world.tasks[old.id].desired_state,
    ) == (S.RUNNING, S.SHUTDOWN)
    assert (new.node_id, new.status.State, new.desired_state) == ("a", S.READY, S.READY)
    world.settle()
    assert [task.id for task in world.running()] == [new.id]


def test_new_task_also_waits_for_a_task_removed_while_its_node_was_down() -> None:
    world = pinned_world()
    (old,) = world.running()
    world.set_node("a", labels={"disk": "ssd"}, state="down")
    for number in (0, 1):
        world.update(spec(replicas(number), Placement=ON_A))
        world.settle()

    world.set_node("a", labels={"disk": "ssd"})
    for _ in range(3):
        world.orchestrate()
        world.schedule()
    (new,) = (task for task in world.tasks.values() if task.id != old.id)

    assert (new.node_id, new.desired_state) == ("a", S.READY)


def test_stop_timeout_covers_the_stop_grace_period() -> None:
    """A successor must not start beside a database that is still within its long grace period."""
    world = pinned_world()
    service_spec = spec(replicas(1), Placement=ON_A)
    slow = ContainerSpec(Image="a", StopGracePeriod=300 * SECOND_NS)
    world.update(
        replace(service_spec, TaskTemplate=replace(service_spec.TaskTemplate, ContainerSpec=slow))
    )
    world.settle()
    (old,) = world.running()
    world.update(spec(replicas(1), "b", Placement=ON_A))

    for _ in range(3):
        world.round()
    world.orchestrate()

    assert world.tasks[old.id].desired_state is S.SHUTDOWN
    assert world.wake_ns == world.now_ns + 330 * SECOND_NS


def test_global_service_keeps_its_task_on_a_node_that_returns() -> None:
    world = World(spec(GLOBAL))
    world.settle()
    before = {task.id for task in world.running()}

    world.set_node("a", state="down")
    world.settle()
    world.set_node("a")
    world.settle()

    assert before == set(world.tasks)


def test_update_completes_without_a_down_node_and_updates_it_on_return() -> None:
    world = World(spec(GLOBAL))
    world.settle()
    world.set_node("a", state="down")

    world.update(spec(GLOBAL, "b"))
    world.settle()
    without = (world.status, {task.node_id for task in world.running("b")})
    world.set_node("a")
    world.settle()

    assert without == ("completed", {"b", "c"})
    assert (world.status, len(world.running("b"))) == ("completed", 3)
    assert len(world.running()) == 3


def test_an_update_does_not_wait_for_a_task_that_went_down_with_its_node() -> None:
    world = World(spec(GLOBAL))
    world.settle()
    world.update(spec(GLOBAL, "b"))
    while not any(S.ASSIGNED <= task.status.State < S.RUNNING for task in world.tasks.values()):
        world.round()
    (new,) = (task for task in world.tasks.values() if task.status.State < S.RUNNING)

    world.set_node(new.node_id, state="down")
    world.settle()

    assert world.status == "completed"
