"""Findings about the crashes before a running task."""

import pytest
from msgspec.structs import replace

from skep.api.types.resources import Limit, ResourceRequirements
from skep.api.types.tasks import TaskSpec, TaskState, TaskStatus

LIMITED = TaskSpec(Resources=ResourceRequirements(Limits=Limit(MemoryBytes=64 << 20)))
OOM = "task: non-zero exit (137): out of memory"


async def test_single_kill_is_a_warning_with_the_limit_for_an_hour(shop):
    killed = await shop.add_service("web", LIMITED)
    await shop.crash(killed, OOM)
    shop.wait(1800)

    (finding,) = shop.list_problems()
    shop.wait(1800)

    assert (finding.Level, finding.Reason, finding.TaskID) == ("warning", "out-of-memory", "t1")
    assert (
        finding.Message == "task web.1 was killed 30 min ago: out of memory (its limit is 64 MiB)"
    )
    assert finding.Command.endswith(" service logs --tail 20 t1")
    assert shop.list_problems() == []


async def test_kill_is_reported_once_while_the_slot_is_empty(shop):
    await shop.end(await shop.add_service("web"), OOM)

    (finding,) = shop.list_problems()

    assert finding.Message.endswith("out of memory (it has no limit, so its node ran out)")


async def test_slow_leak_stays_reported_between_its_kills(shop):
    task = await shop.add_service("web", LIMITED)
    for _ in range(2):
        task = await shop.crash(task, OOM)
        shop.wait(4 * 3600)

    (finding,) = shop.list_problems()

    assert finding.Message.startswith("2 tasks were killed in 8 h, the last 4 h ago")


@pytest.mark.parametrize(
    ("error", "verb"),
    [("exit (1)", "crashed"), ("exit (137): unhealthy container", "were stopped as unhealthy")],
)
async def test_hourly_restarts_are_a_warning_until_three_are_missed(shop, error, verb):
    task = await shop.add_service("web")
    for _ in range(3):
        assert shop.list_problems() == []
        shop.wait(3600)
        task = await shop.crash(task, error)
    shop.wait(1200)
    await shop.crash(task, "", TaskState.SHUTDOWN)

    (finding,) = shop.list_problems()
    shop.wait(3 * 3600)

    assert (finding.Reason, finding.TaskID) == ("restarts", "t3")
    assert finding.Message == f"3 tasks {verb} in 2 h, the last 20 min ago: {error}"
    assert shop.list_problems() == []


async def test_early_exits_while_a_dependency_starts_leave_no_warning(shop):
    task = await shop.add_service("web")
    for _ in range(5):
        shop.wait(2)
        task = await shop.crash(task)

    assert shop.list_problems() == []


async def test_slow_loop_of_kills_is_one_error_with_the_limit(shop):
    task = await shop.add_service("web", LIMITED)
    for _ in range(3):
        shop.wait(20)
        task = await shop.crash(task, OOM)

    (finding,) = shop.list_problems()

    assert (finding.Level, finding.Reason, finding.TaskID) == ("error", "crash-loop", "t3")
    assert finding.Message.endswith("out of memory (its limit is 64 MiB)")


async def test_slow_loop_is_one_finding_between_two_tasks(shop):
    task = await shop.add_service("web")
    for _ in range(3):
        shop.wait(20)
        task = await shop.crash(task)
    await shop.put(replace(task, status=TaskStatus(State=TaskState.READY), running_ns=0))

    assert [(f.Level, f.Reason) for f in shop.list_problems()] == [("error", "crash-loop")]


async def test_crash_loop_is_reported_without_any_ended_task(shop):
    task = await shop.add_service("web")
    await shop.put(
        replace(task, status=TaskStatus(State=TaskState.READY), consecutive_early_exits=3)
    )

    (finding,) = shop.list_problems()

    assert (finding.Level, finding.Reason) == ("error", "crash-loop")
