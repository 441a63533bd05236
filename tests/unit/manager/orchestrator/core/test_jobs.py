"""Jobs: tasks that run to completion."""

from __future__ import annotations

from skep.api.types.tasks import RestartPolicy, TaskState
from tests.unit.manager.orchestrator.core.world import GLOBAL_JOB, World, job, spec

S = TaskState


def completed(world: World) -> int:
    return sum(task.status.State is S.COMPLETE for task in world.tasks.values())


def test_job_respects_max_concurrent_and_total_completions() -> None:
    world = World(spec(job(2, 5)), history_limit=0)
    peak = 0

    for _ in range(100):
        world.round()
        peak = max(peak, sum(S.NEW <= t.status.State <= S.RUNNING for t in world.tasks.values()))

    assert (peak, completed(world)) == (2, 5)
    assert world.orchestrate() == []


def test_total_completions_defaults_to_max_concurrent_or_one() -> None:
    assert [completed(_settled(mode)) for mode in (job(None), job(3))] == [1, 3]


def test_job_with_max_concurrent_zero_starts_no_task() -> None:
    """As in Docker, an explicit 0 is not the default: nothing starts until it is changed."""
    world = World(spec(job(0, 3)))
    world.settle()
    assert not world.tasks

    world.update(spec(job(2, 3)))
    world.settle()

    assert completed(world) == 3


def _settled(mode: object) -> World:
    world = World(spec(mode))  # type: ignore[arg-type] # a ServiceMode, from the caller
    world.settle()
    return world


def test_failed_job_tasks_are_retried_by_the_restart_policy() -> None:
    world = World(spec(job(1, 1), restart=RestartPolicy(Delay=0, MaxAttempts=2)))
    world.fails = lambda task: task.attempt < 2

    world.settle()

    assert completed(world) == 1


def test_failing_job_stops_after_max_attempts() -> None:
    world = World(spec(job(1, 3), restart=RestartPolicy(Delay=0, MaxAttempts=1)))
    world.fails = lambda _: True

    world.settle()

    assert {
        slot: sum(task.slot == slot for task in world.tasks.values()) for slot in (1, 2, 3)
    } == {1: 2, 2: 2, 3: 2}


def test_updated_job_runs_again_and_keeps_earlier_tasks() -> None:
    """The logs of the previous run stay readable."""
    world = World(spec(job(2, 2)))
    world.settle()

    world.update(spec(job(2, 2), "b"))
    world.settle()

    assert sorted(world.image(task) for task in world.tasks.values()) == ["a", "a", "b", "b"]
    assert completed(world) == 4


def test_earlier_runs_are_kept_up_to_the_history_limit() -> None:
    world = World(spec(job(1, 1)), history_limit=2)
    for image in "bcdef":
        world.settle()
        world.update(spec(job(1, 1), image))
    world.settle()

    assert sorted(world.image(task) for task in world.tasks.values()) == ["d", "e", "f"]


def test_updated_job_removes_running_tasks_of_the_previous_run() -> None:
    world = World(spec(job(1, 1), restart=RestartPolicy(Delay=0)))
    for _ in range(3):
        world.orchestrate()
        world.schedule()
    (old,) = world.tasks
    world.update(spec(job(1, 1), "b"))

    world.settle()

    assert old not in world.tasks
    assert [world.image(task) for task in world.tasks.values()] == ["b"]


def test_a_global_job_runs_once_on_every_node() -> None:
    world = World(spec(GLOBAL_JOB))
    world.settle()
    world.set_node("d")
    world.set_node("a", availability="drain")

    world.settle()

    assert sorted(
        task.node_id for task in world.tasks.values() if task.status.State is S.COMPLETE
    ) == ["a", "b", "c", "d"]


def test_global_job_starts_again_on_a_node_that_was_down() -> None:
    world = World(spec(GLOBAL_JOB))
    for _ in range(3):
        world.orchestrate()
        world.schedule()

    world.set_node("a", state="down")
    world.settle()
    assert _completed_on(world) == {"b", "c"}
    world.set_node("a")
    world.settle()

    assert _completed_on(world) == {"a", "b", "c"}


def test_global_job_retries_a_failed_task_once_its_drained_node_is_active() -> None:
    world = World(spec(GLOBAL_JOB))
    world.orchestrate()
    world.schedule()
    world.set_state(next(task.id for task in world.tasks.values() if task.node_id == "a"), S.FAILED)
    world.set_node("a", availability="drain")
    world.settle()

    world.set_node("a")
    world.settle()

    assert _completed_on(world) == {"a", "b", "c"}


def _completed_on(world: World) -> set[str]:
    return {t.node_id for t in world.tasks.values() if t.status.State is S.COMPLETE}
