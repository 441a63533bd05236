"""Two tasks in one slot: one is stopped."""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.core.actions import SetDesiredState
from skep.api.types.tasks import TaskState
from tests.unit.manager.orchestrator.core.world import World, replicas, spec

S = TaskState


def test_replaced_task_is_stopped_when_its_node_returns() -> None:
    world = World(spec(replicas(3)))
    world.settle()
    world.set_node("a", state="down")
    world.settle()

    world.set_node("a")
    world.settle()

    assert world.slots() == [1, 2, 3]
    assert not [
        task
        for task in world.tasks.values()
        if task.status.State is S.RUNNING and task.desired_state is not S.RUNNING
    ]


def test_duplicate_task_in_a_slot_is_stopped() -> None:
    world = World(spec(replicas(1)))
    world.settle()
    first = world.running()[0]
    later = replace(first.meta, created_ns=first.meta.created_ns + 1)
    world.tasks["double"] = replace(first, id="double", meta=later)

    assert world.orchestrate() == [SetDesiredState("double", S.SHUTDOWN)]
