"""Rolling updates and rollbacks: which tasks are replaced, how many at a time, and failures."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from skep.api.types.cluster_networks import EndpointSpec, PortConfig
from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import (
    Placement,
    PlacementPreference,
    RestartPolicy,
    SpreadOver,
    TaskState,
)
from skep.process.times import SECOND_NS
from tests.unit.manager.orchestrator.core.world import GLOBAL, World, replicas, spec

S = TaskState
NO_DELAY = RestartPolicy(Delay=0)


def updated_world(config: UpdateConfig | None = None, number: int = 4, image: str = "b") -> World:
    """Return a world whose service has just been updated."""
    world = World(spec(replicas(number), "a", update=config, restart=NO_DELAY))
    world.settle()
    world.update(spec(replicas(number), image, update=config, restart=NO_DELAY))
    return world


def count_starting(world: World) -> int:
    """Return how many tasks of the new image are starting."""
    return sum(
        world.image(task) == "b" and task.status.State < S.RUNNING
        for task in world.tasks.values()
        if task.desired_state <= S.RUNNING
    )


@pytest.mark.parametrize(("parallelism", "expected"), [(1, 1), (2, 2), (3, 3), (0, 4)])
def test_update_respects_parallelism(parallelism: int, expected: int) -> None:
    world = updated_world(UpdateConfig(Parallelism=parallelism))
    peak = 0

    for _ in range(60):
        world.round()
        peak = max(peak, count_starting(world))

    assert (peak, len(world.running("b"))) == (expected, 4)


def test_update_status_reports_start_and_completion() -> None:
    """Source: UpdateStatus in `docker service inspect`, which the CLI's progress display polls."""
    world = updated_world()
    before = world.status

    world.orchestrate()
    started = (world.status, world.message)
    world.settle()

    assert (before, started) == ("", ("updating", "update in progress"))
    assert (world.status, world.message) == ("completed", "update completed")
    assert world.service is not None
    assert world.service.update_status is not None
    assert world.service.update_status.StartedAt
    assert world.service.update_status.CompletedAt


def test_last_task_is_monitored_before_the_update_completes() -> None:
    world = updated_world(UpdateConfig(Parallelism=0, Monitor=20 * SECOND_NS))
    for _ in range(20):
        world.round()

    assert (world.status, len(world.running("b"))) == ("updating", 4)
    assert world.wake_ns == world.now_ns + 20 * SECOND_NS
    world.pass_time(20)
    world.round()
    assert world.status == "completed"


def test_update_delay_separates_batches() -> None:
    world = updated_world(UpdateConfig(Parallelism=1, Delay=10 * SECOND_NS), number=2)
    for _ in range(20):
        world.round()

    assert len(world.running("b")) == 1
    world.pass_time(9.9)
    for _ in range(20):
        world.round()
    assert len(world.running("b")) == 1
    world.pass_time(0.1)
    for _ in range(20):
        world.round()
    assert len(world.running("b")) == 2


def test_stop_first_stops_before_it_starts() -> None:
    world = updated_world(UpdateConfig(Parallelism=1), number=1)

    for _ in range(40):
        world.round()
        active = [t for t in world.tasks.values() if S.STARTING <= t.status.State <= S.RUNNING]
        assert len(active) <= 1
    assert len(world.running("b")) == 1


def test_start_first_never_drops_below_the_replica_count() -> None:
    world = updated_world(UpdateConfig(Parallelism=1, Order="start-first"), number=2)

    for _ in range(60):
        world.round()
        assert len(world.running()) >= 2
    assert 2 == len(world.running("b")) == len(world.running())


def test_a_start_first_update_that_fails_keeps_the_old_tasks() -> None:
    world = updated_world(UpdateConfig(Parallelism=1, Order="start-first"), number=2)
    world.fails = lambda task: world.image(task) == "b"

    for _ in range(60):
        world.round()

    assert (world.status, len(world.running("a"))) == ("paused", 2)


def test_a_failing_update_is_paused() -> None:
    world = updated_world()
    world.fails = lambda task: world.image(task) == "b"

    for _ in range(60):
        world.round()

    assert world.status == "paused"
    assert world.message.startswith("update paused due to failure or early termination of task ")
    assert len(world.running("a")) == 3


def test_a_paused_update_stays_until_the_spec_changes() -> None:
    world = updated_world()
    world.fails = lambda task: world.image(task) == "b"
    for _ in range(60):
        world.round()
    world.fails = lambda _: False
    for _ in range(60):
        world.round()
    assert len(world.running("a")) == 3

    world.update(spec(replicas(4), "c", restart=NO_DELAY))
    world.settle()

    assert (world.status, len(world.running("c"))) == ("completed", 4)


def test_failure_action_continue_completes_the_update() -> None:
    world = updated_world(UpdateConfig(Parallelism=1, FailureAction="continue"))
    world.fails = lambda task: world.image(task) == "b" and task.slot == 1 and not task.attempt

    world.settle()

    assert (world.status, len(world.running("b"))) == ("completed", 4)


def test_failure_action_rollback_restores_the_previous_spec() -> None:
    config = UpdateConfig(Parallelism=1, FailureAction="rollback")
    world = updated_world(config)
    world.fails = lambda task: world.image(task) == "b" and task.slot == 2
    for _ in range(60):
        world.round()
        if world.status == "rollback_started":
            break
    message = world.message
    world.settle()

    assert message.startswith("update rolled back due to failure or early termination of task ")
    assert (world.status, world.message) == ("rollback_completed", f"rollback completed: {message}")
    assert 4 == len(world.running("a")) == len(world.running())


def test_a_rollback_that_fails_is_paused() -> None:
    config = UpdateConfig(Parallelism=1, FailureAction="rollback")
    world = updated_world(config)
    world.fails = lambda task: task.meta.created_ns > 0 and len(world.running()) < 4

    for _ in range(100):
        world.round()

    assert world.status == "rollback_paused"
    assert world.message.startswith("rollback paused due to failure")


def test_failures_up_to_max_failure_ratio_are_tolerated() -> None:
    config = UpdateConfig(Parallelism=1, MaxFailureRatio=0.25)
    world = updated_world(config)
    world.fails = lambda task: world.image(task) == "b" and task.slot == 1 and not task.attempt

    world.settle()

    assert (world.status, len(world.running("b"))) == ("completed", 4)


@pytest.mark.parametrize(
    ("monitor_s", "delay_s", "status"), [(1, 1, "completed"), (1, 5, "paused"), (5, 1, "paused")]
)
def test_failure_counts_within_the_longer_of_monitor_and_delay(monitor_s, delay_s, status) -> None:
    config = UpdateConfig(Parallelism=1, Monitor=monitor_s * SECOND_NS, Delay=delay_s * SECOND_NS)
    world = updated_world(config)
    for _ in range(20):
        world.round()
    (first,) = world.running("b")
    world.pass_time(2)
    world.set_state(first.id, S.FAILED)

    world.settle()

    assert world.status == status


def test_labels_and_scale_replace_no_task() -> None:
    world = World(spec(replicas(2)))
    world.settle()
    before = {task.id for task in world.running()}

    world.update(spec(replicas(3)))
    world.settle()

    assert before < {task.id for task in world.running()}
    assert world.status == ""


def test_constraints_that_the_node_meets_replace_no_task() -> None:
    world = World(spec(replicas(3)))
    world.settle()
    task_by_node = {task.node_id: task.id for task in world.running()}

    world.update(spec(replicas(3), Placement=Placement(Constraints=["node.hostname!=a"])))
    world.schedule = lambda: _schedule_on(world, "b")  # type: ignore[method-assign] # a fake
    world.settle()

    assert {task_by_node["b"], task_by_node["c"]} < {task.id for task in world.running()}
    assert task_by_node["a"] not in {task.id for task in world.running()}


@pytest.mark.parametrize(
    "placement",
    [
        Placement(MaxReplicas=3),
        Placement(Preferences=[PlacementPreference(SpreadOver("node.labels.zone"))]),
    ],
)
def test_changed_preferences_or_max_replicas_replace_no_task(placement: Placement) -> None:
    """They apply to new tasks only; running tasks need not stop."""
    world = World(spec(replicas(3)))
    world.settle()
    before = {task.id for task in world.running()}

    world.update(spec(replicas(3), Placement=placement))
    world.settle()

    assert before == set(world.tasks)


def _schedule_on(world: World, name: str) -> None:
    for task in list(world.tasks.values()):
        if task.status.State is S.NEW:
            world.tasks[task.id] = replace(task, node_id=name)
            world.set_state(task.id, S.PENDING)
            world.set_state(task.id, S.ASSIGNED)


def test_changed_ports_replace_tasks() -> None:
    world = World(spec(replicas(1)))
    world.settle()
    before = world.running()[0].id
    service_spec = spec(replicas(1))
    ports = EndpointSpec(Ports=[PortConfig(TargetPort=80, PublishMode="host")])

    world.update(replace(service_spec, EndpointSpec=ports))
    world.settle()

    assert before != world.running()[0].id


def test_second_update_supersedes_a_running_one() -> None:
    world = updated_world(UpdateConfig(Parallelism=1))
    for _ in range(12):
        world.round()

    world.update(spec(replicas(4), "c", restart=NO_DELAY))
    world.settle()

    assert (world.status, len(world.running("c"))) == ("completed", 4)


def test_scaling_during_an_update_uses_the_new_spec() -> None:
    world = updated_world(UpdateConfig(Parallelism=1), number=2)
    world.round()
    world.update(spec(replicas(5), "b", restart=NO_DELAY))

    world.settle()

    assert 5 == len(world.running("b")) == len(world.running())


def test_global_services_are_updated_node_by_node() -> None:
    world = World(spec(GLOBAL, "a", restart=NO_DELAY))
    world.settle()
    world.update(spec(GLOBAL, "b", restart=NO_DELAY))
    peak = 0
    for _ in range(60):
        world.round()
        peak = max(peak, count_starting(world))
    world.settle()

    assert (peak, world.status) == (1, "completed")
    assert sorted(task.node_id for task in world.running("b")) == ["a", "b", "c"]


def test_paused_node_keeps_its_global_task_until_it_is_active() -> None:
    """Otherwise it would lose its task and get no replacement."""
    world = World(spec(GLOBAL, "a"))
    world.settle()
    world.set_node("a", availability="pause")

    world.update(spec(GLOBAL, "b"))
    world.settle()
    assert (len(world.running("a")), len(world.running("b"))) == (1, 2)
    assert world.status == "completed"
    world.set_node("a")
    world.settle()

    assert len(world.running("b")) == 3


def test_update_continues_when_a_node_is_drained() -> None:
    world = updated_world(UpdateConfig(Parallelism=1))
    world.round()
    world.set_node("a", availability="drain")

    world.settle()

    assert (world.status, len(world.running("b"))) == ("completed", 4)
    assert "a" not in {task.node_id for task in world.running()}


def test_finished_slots_are_updated_too() -> None:
    never = RestartPolicy(Condition="none")
    world = World(spec(replicas(1), "a", restart=never))
    world.settle()
    world.set_state(world.running()[0].id, S.COMPLETE)
    world.settle()

    world.update(spec(replicas(1), "b", restart=never))
    world.settle()

    assert len(world.running("b")) == 1


def test_update_waits_for_the_replacement_of_a_lost_task() -> None:
    """It waits although the first task that it created in the slot has ended."""
    world = updated_world(UpdateConfig(Order="start-first", FailureAction="continue"), number=1)
    world.orchestrate()
    (first,) = (task.id for task in world.tasks.values() if world.image(task) == "b")
    world.schedule()
    world.set_state(first, S.FAILED)
    world.orchestrate()
    for task_id in [task.id for task in world.tasks.values() if task.attempt]:
        del world.tasks[task_id]

    for _ in range(3):
        world.orchestrate()

    assert world.status == "updating"
    world.settle()
    assert (world.status, len(world.running("b"))) == ("completed", 1)
