"""Tasks whose leased secrets expire are replaced by the update policy, with the same spec."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from skep.api.types.services import ServiceMode, UpdateConfig, UpdateOrder
from skep.api.types.tasks import LEASE_EXPIRING, RestartCondition, RestartPolicy, TaskState
from skep.process.times import SECOND_NS
from tests.unit.manager.orchestrator.core.world import GLOBAL, World, replicas, spec

START_FIRST = UpdateConfig(Parallelism=1, Order=UpdateOrder.START_FIRST)


def end_leases(world: World) -> set[str]:
    """Report an ending lease for each running task; return the tasks' ids."""
    for task in world.running():
        world.tasks[task.id] = replace(task, status=replace(task.status, Message=LEASE_EXPIRING))
    return running_ids(world)


def running_ids(world: World) -> set[str]:
    return {task.id for task in world.running()}


def measure_fewest_running(world: World) -> int:
    counts = []
    for _ in range(60):
        world.round()
        counts.append(len(world.running()))
    return min(counts)


@pytest.mark.parametrize("mode", [replicas(3), GLOBAL])
@pytest.mark.parametrize(
    ("update", "fewest"), [(None, 2), (UpdateConfig(Parallelism=2), 1), (START_FIRST, 3)]
)
def test_tasks_are_replaced_in_batches_without_an_update(
    mode: ServiceMode, update: UpdateConfig | None, fewest: int
) -> None:
    world = World(spec(mode, update=update))
    world.settle()
    old_ids = end_leases(world)

    assert measure_fewest_running(world) == fewest

    assert len(running_ids(world) - old_ids) == len(world.running()) == 3
    assert world.status == ""


def test_next_batch_waits_for_the_update_delay() -> None:
    world = World(spec(replicas(2), update=UpdateConfig(Parallelism=1, Delay=30 * SECOND_NS)))
    world.settle()
    old_ids = end_leases(world)

    world.settle_for(20 * SECOND_NS)
    assert len(running_ids(world) & old_ids) == 1

    world.settle()
    assert not running_ids(world) & old_ids


def test_budget_limits_a_parallel_replacement() -> None:
    service = spec(replicas(4), update=UpdateConfig(Parallelism=0))
    world = World(replace(service, Labels={"skep.max-unavailable": "1"}))
    world.settle()
    old_ids = end_leases(world)

    assert measure_fewest_running(world) == 3
    assert not running_ids(world) & old_ids


@pytest.mark.slow_cases
@pytest.mark.parametrize(("update", "kept"), [(None, 2), (START_FIRST, 3)])
def test_failing_replacement_keeps_the_other_tasks_running(
    update: UpdateConfig | None, kept: int
) -> None:
    world = World(spec(replicas(3), update=update))
    world.settle()
    old_ids = end_leases(world)
    world.fails = lambda _: True

    world.settle_for(60 * SECOND_NS)
    assert len(running_ids(world) & old_ids) == kept

    world.fails = lambda _: False
    world.settle()
    assert len(running_ids(world) - old_ids) == len(world.running()) == 3


def test_failed_replacement_without_restarts_is_tried_again_after_a_delay() -> None:
    never = RestartPolicy(Condition=RestartCondition.NONE)
    world = World(spec(replicas(1), update=START_FIRST, restart=never), history_limit=100)
    world.settle()
    old_ids = end_leases(world)
    world.fails = lambda _: True

    world.settle_for(12 * SECOND_NS)

    assert running_ids(world) == old_ids
    assert sum(task.status.State is TaskState.FAILED for task in world.tasks.values()) == 3


@pytest.mark.parametrize(
    ("reason", "state"),
    [
        ("insufficient resources on 3 nodes", TaskState.SHUTDOWN),
        ("3 nodes not available for new tasks", TaskState.RUNNING),
    ],
)
def test_old_task_stops_first_only_to_make_room(reason: str, state: TaskState) -> None:
    world = World(spec(replicas(1), update=START_FIRST))
    world.settle()
    (old_id,) = end_leases(world)
    world.orchestrate()
    (new,) = (task for task in world.tasks.values() if task.id != old_id)
    status = replace(new.status, State=TaskState.PENDING, Err=f"no suitable node ({reason})")
    world.tasks[new.id] = replace(new, status=status)

    world.orchestrate()
    before = world.tasks[old_id].desired_state
    world.settle_for(5 * SECOND_NS)

    assert (before, world.tasks[old_id].desired_state) == (TaskState.RUNNING, state)


@pytest.mark.parametrize("update", [None, START_FIRST])
def test_paused_update_does_not_spread_through_replacements(update: UpdateConfig | None) -> None:
    world = World(spec(replicas(3), "good", update=update))
    world.settle()
    world.fails = lambda task: world.image(task) == "bad"
    world.update(spec(replicas(3), "bad", update=update))
    world.settle_for(20 * SECOND_NS)
    old_ids = end_leases(world)

    world.settle_for(20 * SECOND_NS)

    assert world.status == "paused"
    assert len(world.running("good")) == len(old_ids)
    assert len(running_ids(world) - old_ids) == 2
