"""Restart policies: when a task that has ended gets a successor."""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.core.restart import STOP_TIMEOUT_NS
from skep.api.types.tasks import RestartPolicy, TaskState
from skep.process.times import SECOND_NS
from tests.unit.manager.orchestrator.core.world import World, end_task, replicas, spec

S = TaskState


def test_a_failed_task_is_replaced_after_its_delay() -> None:
    world = World(spec(replicas(1), restart=RestartPolicy(Delay=3 * SECOND_NS)))
    world.settle()
    old = end_task(world)

    world.round()
    (new,) = (task for task in world.tasks.values() if task.id != old.id)

    assert (new.desired_state, new.slot, new.attempt) == (S.READY, old.slot, 1)
    assert world.now_ns + 3 * SECOND_NS == new.start_ns == world.wake_ns
    world.pass_time(2.9)
    for _ in range(10):
        world.round()
    assert S.READY is world.tasks[new.id].status.State
    world.pass_time(0.1)
    world.settle()
    assert [task.id for task in world.running()] == [new.id]


def test_rejected_task_is_replaced_once_per_delay() -> None:
    """The task ends while it waits in READY; without the delay, this would be a busy loop."""
    world = World(spec(replicas(1), restart=RestartPolicy(Delay=3 * SECOND_NS)))
    world.settle()
    end_task(world)
    world.orchestrate()
    (waiting,) = (task for task in world.tasks.values() if task.desired_state is S.READY)

    world.set_state(waiting.id, S.REJECTED)
    world.orchestrate()

    assert [task.id for task in world.tasks.values() if task.attempt == 1] == [waiting.id]
    assert waiting.start_ns == world.wake_ns
    world.pass_time(3)
    world.orchestrate()
    (next_,) = (task for task in world.tasks.values() if task.desired_state is S.READY)
    assert (next_.attempt, next_.start_ns) == (2, world.now_ns + 3 * SECOND_NS)


def test_the_default_delay_is_five_seconds() -> None:
    world = World(spec(replicas(1)))
    world.settle()
    end_task(world)

    world.orchestrate()

    assert world.wake_ns == world.now_ns + 5 * SECOND_NS


def test_crash_loop_backs_off_even_with_zero_delay() -> None:
    """The first few restarts are immediate, since a user may have killed the tasks."""
    world = World(spec(replicas(1), restart=RestartPolicy(Delay=0)))
    world.fails = lambda _: True
    start_ns, created = world.now_ns, set()

    while world.now_ns < start_ns + 60 * SECOND_NS:
        before = dict(world.tasks)
        world.round()
        created |= set(world.tasks)
        if before == world.tasks:
            world.now_ns = max(world.now_ns + SECOND_NS // 1000, world.wake_ns)
        if len(created) == 4:
            assert start_ns == world.now_ns

    assert 10 < len(created) < 25
    assert len(world.tasks) <= 6


def test_backoff_resets_after_a_task_has_run_for_a_while() -> None:
    world = World(spec(replicas(1), restart=RestartPolicy(Delay=0)))
    for uptime_s in (0, 0, 0, 0, 60, 0):
        world.settle()
        world.pass_time(uptime_s)
        end_task(world)

    world.orchestrate()
    newest = max(world.tasks.values(), key=lambda task: int(task.id.removeprefix("t")))

    assert newest.consecutive_early_exits == 1
    assert world.now_ns == newest.start_ns


def test_restart_condition_none_leaves_the_slot_finished() -> None:
    world = World(spec(replicas(2), restart=RestartPolicy(Condition="none")))
    world.settle()

    end_task(world, S.COMPLETE)
    world.settle()

    assert len(world.running()) == 1
    assert len(world.tasks) == 2


def test_on_failure_does_not_restart_a_completed_task() -> None:
    world = World(spec(replicas(2), restart=RestartPolicy(Condition="on-failure")))
    world.settle()

    end_task(world, S.COMPLETE)
    end_task(world, S.FAILED)
    world.settle()

    assert len(world.running()) == 1


def test_restarts_stop_after_max_attempts() -> None:
    """Tasks hold the count, so that it survives leader changes and the history limit."""
    policy = RestartPolicy(Delay=0, MaxAttempts=3)
    world = World(spec(replicas(1), restart=policy), history_limit=0)
    world.fails = lambda _: True

    world.settle()

    assert [task.attempt for task in world.tasks.values()] == [3] or not world.tasks
    assert not world.running()


def test_attempts_outside_the_window_do_not_count() -> None:
    policy = RestartPolicy(Delay=0, MaxAttempts=2, Window=60 * SECOND_NS)
    world = World(spec(replicas(1), restart=policy))
    world.settle()
    for _ in range(5):
        end_task(world)
        world.settle()
        world.pass_time(61)

    assert len(world.running()) == 1
    end_task(world)
    world.settle()
    end_task(world)
    world.settle()
    end_task(world)
    world.settle()
    assert world.running() == []


def test_new_spec_resets_the_attempt_count() -> None:
    policy = RestartPolicy(Delay=0, MaxAttempts=1)
    world = World(spec(replicas(1), restart=policy))
    world.fails = lambda task: world.image(task) == "a"
    world.settle()

    world.update(spec(replicas(1), "b", restart=policy))
    world.settle()

    assert [world.image(task) for task in world.running()] == ["b"]


def test_replacement_waits_for_the_old_task_until_the_stop_timeout() -> None:
    world = World(spec(replicas(1)), names="ab")
    world.settle()
    old = world.running()[0]
    world.set_node(old.node_id, availability="drain")
    for _ in range(2):
        world.orchestrate()
        world.schedule()
    (new,) = (task for task in world.tasks.values() if task.id != old.id)

    world.orchestrate()
    waiting = world.tasks[new.id].desired_state
    assert new.meta.created_ns + STOP_TIMEOUT_NS == world.wake_ns
    world.now_ns = world.wake_ns
    world.orchestrate()

    assert (waiting, world.tasks[new.id].desired_state) == (S.READY, S.RUNNING)


def test_replacement_waits_for_the_whole_stop_delay_of_the_old_task() -> None:
    world = World(replace(spec(replicas(1)), Labels={"skep.stop-delay": "5m"}))
    world.settle()
    (old,) = world.running()
    world.set_node(old.node_id, availability="drain")
    world.orchestrate()
    world.schedule()

    world.pass_time(299)

    assert world.orchestrate() == []
