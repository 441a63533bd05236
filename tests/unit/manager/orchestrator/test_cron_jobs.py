"""Jobs that run repeatedly on a cron schedule."""

from __future__ import annotations

from contextlib import suppress
from zoneinfo import ZoneInfo, reset_tzpath

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from manager.orchestrator.core.cron_schedule import (
    CronSchedule,
    compute_due_ns,
    parse_schedule,
    uses_new_syntax,
)
from manager.orchestrator.core.spec_versions import with_new_spec
from manager.orchestrator.loop import OrchestrateLoop
from manager.runs.core.job import start_run
from manager.services.queries import inspect_service
from manager.services.update import update_service
from manager.state.objects.service import JobRun, Service
from skep.api.cluster_errors import InvalidSpec
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import RestartPolicy, TaskState
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.orchestrator.core.world import job, replicas, spec

S = TaskState
MINUTE = 60 * 10**9
# A Sunday in March, half an hour before the clocks of Berlin go forward.
MARCH = 1_711_845_000 * 10**9


def cron_spec(**labels: str) -> ServiceSpec:
    named = {
        f"skep.schedule.{key}" if key != "at" else "skep.schedule": t for key, t in labels.items()
    }
    return replace(spec(job(1)), Labels=named)


def runs(cluster: ServiceCluster, service_id: str) -> list[int]:
    tasks = cluster.tasks(service_id)
    return sorted({task.job_iteration for task in tasks})


async def pass_time(cluster: ServiceCluster, minutes: int) -> None:
    for _ in range(minutes * 6):
        cluster.advance(10)
        await cluster.settle(lambda: True)


async def test_job_runs_at_each_scheduled_time() -> None:
    async with service_cluster() as cluster:
        for agent in cluster.agents.values():
            agent.outcome = lambda _: S.COMPLETE
        service_id = await cluster.create(cron_spec(at="*/5 * * * *"))
        await pass_time(cluster, 1)
        assert runs(cluster, service_id) == []

        await pass_time(cluster, 5)
        await cluster.settle(lambda: runs(cluster, service_id) == [1])
        await pass_time(cluster, 5)
        await cluster.settle(lambda: runs(cluster, service_id) == [1, 2])


async def force(
    cluster: ServiceCluster,
    service_id: str,
    count: int = 1,
    level: CompatibilityLevel = NEWEST_LEVEL,
) -> list[str]:
    await cluster.cluster.set_level(level)
    service = cluster.service(service_id)
    template = replace(service.spec.TaskTemplate, ForceUpdate=count)
    forced = replace(service.spec, TaskTemplate=template)
    version = service.meta.version_index
    return (await update_service(cluster.cluster.env, service_id, version, forced)).Warnings or []


async def get_next_run(cluster: ServiceCluster, service_id: str) -> object:
    service = await inspect_service(cluster.cluster.env, service_id, insert_defaults=False)
    return service.JobStatus.NextExecution


async def test_forced_update_runs_the_job_now_and_keeps_its_next_run() -> None:
    async with service_cluster() as cluster:
        for agent in cluster.agents.values():
            agent.outcome = lambda _: S.COMPLETE
        service_id = await cluster.create(cron_spec(at="*/5 * * * *"))
        next_run = await get_next_run(cluster, service_id)

        assert await force(cluster, service_id) == []
        await cluster.settle(
            lambda: [t.status.State for t in cluster.tasks(service_id)] == [S.COMPLETE]
        )

        assert next_run == await get_next_run(cluster, service_id) == "2023-11-14T22:15:00Z"
        await pass_time(cluster, 2)
        await cluster.settle(lambda: runs(cluster, service_id) == [1, 2])
        assert await get_next_run(cluster, service_id) == "2023-11-14T22:20:00Z"


@pytest.mark.parametrize(("overlap", "iteration"), [("skip", 1), ("wait", 1), ("replace", 2)])
async def test_forced_run_replaces_an_active_one_only_if_allowed(
    overlap: str, iteration: int
) -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(cron_spec(at="@yearly", overlap=overlap))
        await force(cluster, service_id)
        await cluster.settle(lambda: bool(cluster.tasks(service_id)))

        warnings = await force(cluster, service_id, 2)

        assert cluster.service(service_id).job.iteration == iteration
        assert ["still running" in text for text in warnings] == [True] * (iteration == 1)


async def test_forced_update_starts_no_run_at_an_older_level() -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(cron_spec(at="@yearly"))

        (warning,) = await force(cluster, service_id, level=CompatibilityLevel.V0_3)

        assert warning.endswith("--force starts a run from the compatibility level 0.4.0")
        assert cluster.service(service_id).job.is_waiting


async def test_plain_update_warns_that_it_starts_no_run() -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(cron_spec(at="@yearly"))
        version = cluster.service(service_id).meta.version_index
        changed = replace(cron_spec(at="@yearly"), Mode=job(2))

        response = await update_service(cluster.cluster.env, service_id, version, changed)

        assert ["--force starts a run" in text for text in response.Warnings] == [True]
        assert cluster.service(service_id).job.is_waiting


@pytest.mark.parametrize("former", [{}, {"at": "@yearly"}], ids=["no schedule", "another"])
async def test_new_schedule_makes_up_for_no_time_before_it(former: dict[str, str]) -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(cron_spec(**former))
        await pass_time(cluster, 6)

        await cluster.change(service_id, cron_spec(at="*/5 * * * *"))

        new_id = await cluster.create(replace(cron_spec(at="*/5 * * * *"), Name="new"))
        assert await get_next_run(cluster, service_id) == await get_next_run(cluster, new_id)
        assert cluster.service(service_id).job.iteration == 0


def test_update_keeps_the_missed_run_of_an_unchanged_schedule() -> None:
    service = Service(id="job", spec=cron_spec(at="@daily"), job=JobRun(started_ns=MARCH))
    changed = replace(cron_spec(at="0 0 * * *", overlap="wait"), Mode=job(2))

    assert with_new_spec(service, changed, MARCH + 3000 * MINUTE).job == service.job


async def test_run_is_skipped_while_the_previous_one_is_active() -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(cron_spec(at="* * * * *"))
        await pass_time(cluster, 2)
        await cluster.settle(lambda: runs(cluster, service_id) == [1])

        await pass_time(cluster, 3)
        await cluster.settle(lambda: cluster.tasks(service_id)[0].status.State is S.RUNNING)
        [task] = cluster.tasks(service_id)
        await cluster.agents[task.node_id].report(task.id, S.COMPLETE)
        await pass_time(cluster, 2)

        await cluster.settle(lambda: runs(cluster, service_id) == [1, 2])


@pytest.mark.parametrize(("total", "first_state"), [(2, S.COMPLETE), (1, S.FAILED)])
async def test_no_run_starts_between_two_tasks_of_the_previous_run(
    monkeypatch, total, first_state
) -> None:
    async def stay_busy(_: OrchestrateLoop) -> float:
        return 1.0

    async def end_task(state: TaskState) -> None:
        await cluster.settle(lambda: S.RUNNING in [t.status.State for t in cluster.tasks(job_id)])
        (task,) = (t for t in cluster.tasks(job_id) if t.status.State is S.RUNNING)
        await cluster.agents[task.node_id].report(task.id, state)

    async with service_cluster() as cluster:
        waiting = cron_spec(at="* * * * *", overlap="wait")
        retried = replace(waiting.TaskTemplate, RestartPolicy=RestartPolicy(Delay=0, MaxAttempts=1))
        job_id = await cluster.create(replace(waiting, Mode=job(1, total), TaskTemplate=retried))
        await pass_time(cluster, 2)
        await cluster.settle(lambda: runs(cluster, job_id) == [1])
        await pass_time(cluster, 2)
        with monkeypatch.context() as patch:
            patch.setattr(OrchestrateLoop, "reconcile", stay_busy)
            await end_task(first_state)
            assert "still running" in (await force(cluster, job_id))[0]
            store = cluster.cluster.env.store
            assert await store.update(lambda tx: start_run(tx, cluster.service(job_id))) is None
            assert cluster.service(job_id).job.iteration == 1
        cluster.advance(1)

        await end_task(S.COMPLETE)

        await cluster.settle(lambda: runs(cluster, job_id) == [1, 2])


def test_schedule_follows_daylight_saving_time() -> None:
    """2:30 does not exist that night: the run comes when it would have been."""
    schedule = parse_schedule(cron_spec(at="30 2 * * *", timezone="Europe/Berlin"))

    first = compute_due_ns(schedule, JobRun(started_ns=MARCH), MARCH)

    assert first - MARCH <= 60 * MINUTE


def test_missed_run_starts_late_or_is_skipped() -> None:
    run, now_ns = JobRun(started_ns=MARCH), MARCH + 600 * MINUTE

    late = compute_due_ns(parse_schedule(cron_spec(at="0 * * * *")), run, now_ns)
    skipped = compute_due_ns(parse_schedule(cron_spec(at="0 * * * *", missed="skip")), run, now_ns)

    assert late <= now_ns < skipped


@pytest.mark.parametrize(
    ("service_spec", "message"),
    [
        (cron_spec(at="every day"), "label skep.schedule: Wrong number of fields"),
        (cron_spec(at="0 3 * * *", timezone="Mars"), "no time zone 'Mars'"),
        (cron_spec(at="0 3 * * *", overlap="x"), "write skip, wait or replace"),
        (cron_spec(at="@reboot"), "the macros are @yearly"),
        (cron_spec(at="0 0 */31 * 1#5"), "no date matches"),
        (cron_spec(at="9" * 5000 + " * * * *"), "the limit is 1000"),
        (cron_spec(at="0 3 * * *", timezone="a/" * 5000), "no time zone"),
        (cron_spec(timezone="UTC"), "it needs skep.schedule"),
        (replace(spec(replicas(1)), Labels={"skep.schedule": "0 3 * * *"}), "only jobs have one"),
    ],
)
def test_invalid_schedule_is_refused(service_spec: ServiceSpec, message: str) -> None:
    with pytest.raises(InvalidSpec, match=message):
        parse_schedule(service_spec)


@pytest.mark.parametrize(
    ("labels", "expected"),
    [
        ({"at": "@daily"}, CronSchedule(cron="0 0 * * *")),
        ({"at": "@Hourly"}, CronSchedule(cron="0 * * * *")),
        ({"at": '"0 3 * * *"'}, CronSchedule(cron="0 3 * * *")),
        ({"at": "0 3 * * sat-sun"}, CronSchedule(cron="0 3 * * 6,0")),
        ({"at": "0 22-2/2 ? nov-feb 5-1"}, CronSchedule(cron="0 22,0,2 * 11,12,1,2 5,6,0,1")),
        ({"at": "0, 30 3 * January Monday-Friday"}, CronSchedule(cron="0,30 3 * JAN MON-FRI")),
        ({"at": "0 3 * * *", "timezone": "utc"}, CronSchedule(cron="0 3 * * *")),
        (
            {"at": "0 3 * * *", "timezone": "'us/eastern'"},
            CronSchedule(cron="0 3 * * *", zone="US/Eastern"),
        ),
        ({"at": "0 3 * * *", "missed": "Skip"}, CronSchedule(cron="0 3 * * *", catch_up=False)),
    ],
)
def test_new_spelling_is_understood_and_needs_new_managers(
    labels: dict[str, str], expected: CronSchedule
) -> None:
    assert parse_schedule(cron_spec(**labels)) == expected
    assert uses_new_syntax(cron_spec(**labels))


def test_spelling_of_release_0_2_needs_no_new_managers() -> None:
    service_spec = cron_spec(
        at=" 0  3 L * mon-fri", timezone="Europe/Berlin", missed="skip", overlap="wait"
    )

    assert not uses_new_syntax(service_spec)


def test_time_zones_do_not_depend_on_the_host() -> None:
    reset_tzpath([])
    try:
        assert ZoneInfo.no_cache("US/Eastern").key == "US/Eastern"
    finally:
        reset_tzpath()


def test_job_does_not_run_again_in_the_repeated_hour() -> None:
    second_0210_ns = 1_792_890_600 * 10**9

    due = CronSchedule(cron="30 2 * * *", zone="Europe/Berlin").next_ns(second_0210_ns)

    assert due - second_0210_ns == (24 * 60 + 20) * MINUTE


@given(
    st.sampled_from(["30 2 * * *", "0,45 1-3 * * *", "*/10 * * * *", "0 30 2 * * *", "* 2 * * *"]),
    # Each zone with the moment at which its clocks go back in 2026.
    st.sampled_from(
        [
            ("Europe/Berlin", 1_792_890_000),
            ("America/New_York", 1_793_512_800),
            ("Australia/Lord_Howe", 1_775_314_800),
        ]
    ),
    st.integers(-7200, 7200),
)
def test_next_run_is_always_later(cron: str, change: tuple[str, int], offset_s: int) -> None:
    zone, change_s = change
    now_ns = (change_s + offset_s) * 10**9

    assert CronSchedule(cron=cron, zone=zone).next_ns(now_ns) > now_ns


_CRON_WORDS = st.sampled_from(["*", "?", "-", "/", ",", "#", "L", "W", "0", "5", "31", "sun", "²"])


@given(
    st.lists(st.lists(_CRON_WORDS, min_size=1, max_size=4).map("".join), max_size=2),
    st.integers(0, 4),
)
def test_any_schedule_is_read_or_refused(fields: list[str], position: int) -> None:
    expression = ["*"] * 5
    expression[position : position + len(fields)] = fields

    with suppress(InvalidSpec):
        parse_schedule(cron_spec(at=" ".join(expression))).next_ns(MARCH)
