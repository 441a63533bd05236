"""The task reaper and the task history limit."""

from __future__ import annotations

from skep.api.types.tasks import RestartPolicy, TaskState
from tests.unit.manager.orchestrator.core.world import World, end_task, replicas, spec

S = TaskState


def test_removed_service_is_deleted_after_its_last_task() -> None:
    world = World(spec(replicas(2)))
    world.settle()

    world.remove()
    world.orchestrate()
    existed = world.service is not None
    world.settle()

    assert (existed, world.service, world.tasks) == (True, None, {})


def test_history_is_kept_up_to_its_limit() -> None:
    world = World(spec(replicas(1), restart=RestartPolicy(Delay=0)), history_limit=2)
    world.settle()
    for _ in range(4):
        end_task(world)
        world.settle()

    assert (len(world.tasks), len(world.running())) == (3, 1)


def test_negative_limit_keeps_all_history() -> None:
    world = World(spec(replicas(1), restart=RestartPolicy(Delay=0)), history_limit=-1)
    world.settle()
    for _ in range(7):
        end_task(world)
        world.settle()

    assert len(world.tasks) == 8


def test_all_attempts_are_kept_when_max_attempts_is_set() -> None:
    """The errors of the first attempts often matter most."""
    policy = RestartPolicy(Delay=0, MaxAttempts=8)
    world = World(spec(replicas(1), restart=policy), history_limit=5)
    world.fails = lambda _: True

    world.settle()

    assert sorted(task.attempt for task in world.tasks.values()) == [*range(9)]
