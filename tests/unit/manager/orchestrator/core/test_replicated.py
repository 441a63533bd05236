"""Replicated services: scaling, and rescheduling after node failures."""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.core.actions import CreateTask, SetDesiredState
from skep.api.types.tasks import TaskState, TaskStatus
from tests.unit.manager.orchestrator.core.world import World, replicas, spec

S = TaskState


def test_a_service_gets_its_replicas_in_the_lowest_slots() -> None:
    world = World(spec(replicas(3)))

    world.settle()

    assert world.slots() == [1, 2, 3]
    assert world.orchestrate() == []


def test_scale_up_fills_the_lowest_free_slots() -> None:
    world = World(spec(replicas(2)))
    world.settle()
    world.update(spec(replicas(4)))

    created = [action.task.slot for action in world.orchestrate() if isinstance(action, CreateTask)]

    assert created == [3, 4]


def test_scale_down_removes_tasks_from_the_fullest_nodes() -> None:
    world = World(spec(replicas(4)), names="ab")
    world.settle()
    on_a = [task.id for task in world.running() if task.node_id == "a"]
    world.set_node("c")
    world.update(spec(replicas(3)))

    removed = [action for action in world.orchestrate() if isinstance(action, SetDesiredState)]

    assert [action.state for action in removed] == [S.REMOVE]
    world.settle()
    assert len(world.running()) == 3
    assert {task.node_id for task in world.running()} == {"a", "b"}
    assert len(on_a) == 2


def test_scale_down_removes_tasks_that_are_not_running_first() -> None:
    world = World(spec(replicas(3)))
    world.settle()
    stuck = world.running()[0]
    world.tasks[stuck.id] = replace(stuck, status=TaskStatus(State=S.PREPARING))
    world.update(spec(replicas(2)))

    assert world.orchestrate() == [SetDesiredState(stuck.id, S.REMOVE)]


def test_scale_to_zero_deletes_all_tasks() -> None:
    world = World(spec(replicas(3)))
    world.settle()

    world.update(spec(replicas(0)))
    world.settle()

    assert world.tasks == {}


def test_tasks_of_a_down_node_are_rescheduled_without_delay() -> None:
    world = World(spec(replicas(3)))
    world.settle()

    world.set_node("a", state="down")
    before_ns = world.now_ns
    for _ in range(9):
        world.round()

    assert before_ns == world.now_ns
    assert sorted(task.slot for task in world.running() if task.node_id in "bc") == [1, 2, 3]


def test_a_drained_node_is_emptied_and_a_paused_one_is_not() -> None:
    world = World(spec(replicas(3)))
    world.settle()

    world.set_node("a", availability="drain")
    world.set_node("b", availability="pause")
    world.settle()

    assert {name: sum(task.node_id == name for task in world.running()) for name in "bc"} == {
        "b": 1,
        "c": 2,
    }
