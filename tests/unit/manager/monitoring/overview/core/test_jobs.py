"""A scheduled job's failure stays reported until a run succeeds."""

import pytest

from manager.state.objects.service import JobRun, Revision, Service
from skep.api.types.services import ReplicatedJob, ServiceMode, ServiceSpec
from skep.api.types.tasks import NODE_RESTARTED, RestartPolicy, TaskSpec, TaskState

SPEC = ServiceSpec(
    Name="nightly",
    Labels={"skep.schedule": "@daily"},
    Mode=ServiceMode(ReplicatedJob=ReplicatedJob(MaxConcurrent=1, TotalCompletions=1)),
    TaskTemplate=TaskSpec(RestartPolicy=RestartPolicy(Condition="none")),
)


async def start_run(shop, iteration):
    shop.wait(12 * 3600)
    service = await shop.put(Service(id="nightly", spec=SPEC, job=JobRun(iteration=iteration)))
    return await shop.start(service, job_iteration=iteration, desired_state=TaskState.COMPLETE)


async def test_failure_is_reported_during_the_next_run_and_ends_with_its_success(shop):
    await shop.end(await start_run(shop, 1), "exit (2)")
    (failed,) = shop.list_problems()
    second = await start_run(shop, 2)
    (running,) = shop.list_problems()
    await shop.end(second, state=TaskState.COMPLETE)

    assert failed.Message == "the job failed: exit (2)"
    assert running.Message == "the job failed 12 h ago, and no run has succeeded since: exit (2)"
    assert [(f.Reason, f.TaskID) for f in (failed, running)] == [("job-failed", "t1")] * 2
    assert shop.list_problems() == []
    await start_run(shop, 3)
    assert shop.list_problems() == []


async def test_any_change_since_the_last_success_is_named(shop):
    await shop.end(await start_run(shop, 1), state=TaskState.COMPLETE)
    shop.wait(3600)
    await shop.put(Revision(id="nightly.2", service_id="nightly", number=2, spec=SPEC))
    for iteration in (2, 3):
        await shop.end(await start_run(shop, iteration), "exit (2)")

    (finding,) = shop.list_problems()

    assert finding.After == "the update of service nightly (revision 2), 12 h earlier"


async def test_hung_run_is_reported_once_the_next_is_due(shop):
    task = await start_run(shop, 1)
    assert shop.list_problems() == []

    shop.wait(25 * 3600)
    (finding,) = shop.list_problems()
    await shop.end(task, state=TaskState.COMPLETE)

    assert (finding.Reason, finding.TaskID) == ("job-overdue", task.id)
    assert finding.Message == "its run has lasted 25 h, and the next one is already due"
    assert shop.list_problems() == []
    await start_run(shop, 2)
    shop.wait(25 * 3600)
    assert shop.list_problems() == []


@pytest.mark.parametrize(
    ("earlier_runs_s", "limit_s"),
    [([5, 5, 5], 3600), ([60, 1200, 60], 12_000), ([5, 5], None)],
)
async def test_hung_run_is_reported_early_if_earlier_runs_were_far_shorter(
    shop, earlier_runs_s, limit_s
):
    for iteration, duration_s in enumerate(earlier_runs_s):
        task = await start_run(shop, iteration)
        shop.wait(duration_s)
        await shop.end(task, state=TaskState.COMPLETE)
    shop.wait(86_400 - shop.cluster.now_ns // 10**9 % 86_400 + 12 * 3600)  # it starts at midnight
    await start_run(shop, 9)

    shop.wait((limit_s or 20 * 3600) - 1)
    assert shop.list_problems() == []
    shop.wait(1)

    assert [f.Reason for f in shop.list_problems()] == (["job-overdue"] if limit_s else [])


async def test_run_that_a_power_cut_has_ended_is_not_blamed_on_an_update(shop):
    task = await start_run(shop, 1)
    await shop.put(Revision(id="nightly.2", service_id="nightly", number=2, spec=SPEC))
    shop.wait(600)
    await shop.end(task, f"task: non-zero exit (137): {NODE_RESTARTED}")

    (finding,) = shop.list_problems()

    assert finding.After.startswith("the restart of node")
