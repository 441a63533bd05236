"""Jobs: tasks that run to completion."""

from __future__ import annotations

from api.types.tasks import RestartPolicy, TaskState
from tests.unit.manager.core.orchestrator.world import GLOBAL_JOB, World, job, spec

S = TaskState


def completed(world: World) -> int:
    return sum(task.status.State is S.COMPLETE for task in world.tasks.values())


def test_a_job_runs_so_many_at_once_and_so_many_in_all() -> None:
    world = World(spec(job(2, 5)), history_limit=0)
    most = 0

    for _ in range(100):
        world.round()
        most = max(most, sum(S.NEW <= t.status.State <= S.RUNNING for t in world.tasks.values()))

    assert (2, 5) == (most, completed(world))
    assert [] == world.orchestrate()


def test_a_job_runs_once_by_default_and_as_often_as_at_once() -> None:
    assert [1, 3] == [completed(_settled(mode)) for mode in (job(None), job(3))]


def test_a_job_of_none_at_once_waits() -> None:
    """As with Docker: an explicit 0 is no default, and lets nothing begin until it is changed."""
    world = World(spec(job(0, 3)))
    world.settle()
    assert not world.tasks

    world.update(spec(job(2, 3)))
    world.settle()

    assert 3 == completed(world)


def _settled(mode: object) -> World:
    world = World(spec(mode))  # type: ignore[arg-type] # a ServiceMode, made by the caller
    world.settle()
    return world


def test_failed_tasks_of_a_job_are_tried_again_as_the_policy_says() -> None:
    world = World(spec(job(1, 1), restart=RestartPolicy(Delay=0, MaxAttempts=2)))
    world.fails = lambda task: task.attempt < 2

    world.settle()

    assert 1 == completed(world)


def test_a_job_that_cannot_succeed_comes_to_an_end() -> None:
    world = World(spec(job(1, 3), restart=RestartPolicy(Delay=0, MaxAttempts=1)))
    world.fails = lambda _: True

    world.settle()

    assert {1: 2, 2: 2, 3: 2} == {
        slot: sum(task.slot == slot for task in world.tasks.values()) for slot in (1, 2, 3)
    }


def test_a_changed_job_runs_again_and_keeps_what_ran_before() -> None:
    """The log of last night is read in the morning, when the job has been sent off once more."""
    world = World(spec(job(2, 2)))
    world.settle()

    world.update(spec(job(2, 2), "b"))
    world.settle()

    assert ["a", "a", "b", "b"] == sorted(world.image(task) for task in world.tasks.values())
    assert 4 == completed(world)


def test_runs_of_a_job_are_kept_up_to_the_historys_limit() -> None:
    world = World(spec(job(1, 1)), history_limit=2)
    for image in "bcdef":
        world.settle()
        world.update(spec(job(1, 1), image))
    world.settle()

    assert ["d", "e", "f"] == sorted(world.image(task) for task in world.tasks.values())


def test_a_changed_job_gives_up_what_still_runs() -> None:
    world = World(spec(job(1, 1), restart=RestartPolicy(Delay=0)))
    for _ in range(3):
        world.orchestrate()
        world.schedule()
    (old,) = world.tasks
    world.update(spec(job(1, 1), "b"))

    world.settle()

    assert old not in world.tasks
    assert ["b"] == [world.image(task) for task in world.tasks.values()]


def test_a_global_job_runs_once_on_every_node() -> None:
    world = World(spec(GLOBAL_JOB))
    world.settle()
    world.set_node("d")
    world.set_node("a", availability="drain")

    world.settle()

    assert ["a", "b", "c", "d"] == sorted(
        task.node_id for task in world.tasks.values() if task.status.State is S.COMPLETE
    )


def test_a_global_job_begins_again_on_a_node_that_was_away() -> None:
    world = World(spec(GLOBAL_JOB))
    for _ in range(3):
        world.orchestrate()
        world.schedule()

    world.set_node("a", state="down")
    world.settle()
    assert {"b", "c"} == _completed_on(world)
    world.set_node("a")
    world.settle()

    assert {"a", "b", "c"} == _completed_on(world)


def test_global_job_retries_a_failed_task_once_its_drained_node_is_active() -> None:
    world = World(spec(GLOBAL_JOB))
    world.orchestrate()
    world.schedule()
    world.see(next(task.id for task in world.tasks.values() if task.node_id == "a"), S.FAILED)
    world.set_node("a", availability="drain")
    world.settle()

    world.set_node("a")
    world.settle()

    assert _completed_on(world) == {"a", "b", "c"}


def _completed_on(world: World) -> set[str]:
    return {t.node_id for t in world.tasks.values() if t.status.State is S.COMPLETE}
