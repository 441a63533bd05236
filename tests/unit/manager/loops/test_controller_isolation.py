"""A service that a loop cannot handle does not stop that loop for the others."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from manager.services.update import update_service
from manager.state.objects.service import JobRun, Service
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.check import MistypedLabel
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import Placement, PlacementPreference, SpreadOver
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.orchestrator.core.world import job, replicas, spec

GOOD = replace(spec(replicas(1)), Name="good")
OLD = replace(spec(replicas(1)), Name="old")


async def store_unchecked(cluster: ServiceCluster, service_spec: ServiceSpec) -> str:
    """Store a service as a release with fewer checks did."""
    run = service_spec.Mode.ReplicatedJob and JobRun(started_ns=cluster.now_ns(), is_waiting=True)
    service = Service(id="old", spec=service_spec, job=run)
    await cluster.store.update(lambda tx: tx.services.create(service))
    return service.id


def with_placement(placement: Placement) -> ServiceSpec:
    return replace(OLD, TaskTemplate=replace(OLD.TaskTemplate, Placement=placement))


async def test_unknown_time_zone_stops_only_its_job_and_is_shown() -> None:
    labels = {"skep.schedule": "* * * * *"}
    cron_job = replace(
        spec(job(1)), Name="old", Labels={**labels, "skep.schedule.timezone": "Mars"}
    )
    async with service_cluster() as cluster:
        old = await store_unchecked(cluster, cron_job)
        good = await cluster.create(replace(cron_job, Name="good", Labels=labels))
        cluster.advance(60)

        await cluster.settle(
            lambda: bool(cluster.tasks(good) and cluster.service(old).update_status)
        )

        assert cluster.service(old).update_status.Message == (
            "schedule stopped: label skep.schedule.timezone: no time zone 'Mars': "
            "write Europe/Berlin"
        )
        await cluster.change(old, replace(cron_job, Labels=labels))
        await cluster.settle(lambda: bool(cluster.tasks(old)))
        assert cluster.service(old).update_status is None


@pytest.mark.parametrize(
    "labels",
    [
        {"skep.depends_on": "db:soon"},
        {"skep.schedule": "nightly"},
        {"skep.rollouts.strategy": "canary"},
        {"skep.rollout.colour": "blue"},
        {"skep.rebalance": "sometimes"},
    ],
    ids=str,
)
async def test_stored_label_without_effect_only_warns(labels: dict[str, str]) -> None:
    service_spec = replace(OLD, Labels=labels)
    async with service_cluster() as cluster:
        with pytest.raises((InvalidSpec, MistypedLabel)):
            await cluster.create(service_spec)
        old = await store_unchecked(cluster, service_spec)
        await cluster.settle(lambda: len(cluster.running(old)) == 1)

        version = cluster.service(old).meta.version_index
        scaled = replace(service_spec, Mode=replicas(2))
        response = await update_service(cluster.cluster.env, old, version, scaled)

        (warning,) = response.Warnings
        assert next(iter(labels)) in warning
        await cluster.settle(lambda: len(cluster.running(old)) == 2)


async def test_too_many_placement_preferences_are_refused_and_stored_ones_are_placed() -> None:
    spreads = (SpreadOver(f"node.labels.a{number}") for number in range(3000))
    service_spec = with_placement(
        Placement(Preferences=[PlacementPreference(spread) for spread in spreads])
    )
    async with service_cluster() as cluster:
        with pytest.raises(InvalidSpec, match="the limit is 64"):
            await cluster.create(service_spec)

        old = await store_unchecked(cluster, service_spec)

        await cluster.settle(lambda: len(cluster.running(old)) == 1)


async def test_task_that_the_scheduler_cannot_read_waits_with_the_reason() -> None:
    async with service_cluster() as cluster:
        old = await store_unchecked(cluster, with_placement(Placement(Constraints=["nonsense"])))
        good = await cluster.create(GOOD)

        await cluster.settle(lambda: len(cluster.running(good)) == 1)

        await cluster.settle(lambda: "cannot be scheduled" in cluster.tasks(old)[0].status.Err)


async def test_schedulers_exception_is_logged_with_its_traceback() -> None:
    with capture_logs() as logs:
        async with service_cluster() as cluster:
            bad = with_placement(Placement(Constraints=["nonsense"]))
            old = await store_unchecked(cluster, bad)
            await cluster.settle(lambda: any(task.status.Err for task in cluster.tasks(old)))

    (record,) = [record for record in logs if record["event"] == "scheduler.failed"]
    assert record["exc_info"].__traceback__ is not None


async def test_service_whose_tasks_exceed_a_log_entry_does_not_stop_the_orchestrator() -> None:
    container = replace(OLD.TaskTemplate.ContainerSpec, Env=["A=" + "x" * 1_497_000])
    service_spec = replace(OLD, TaskTemplate=replace(OLD.TaskTemplate, ContainerSpec=container))
    async with service_cluster() as cluster:
        await cluster.depose()
        old = await store_unchecked(cluster, replace(service_spec, Mode=replicas(100)))
        good = await cluster.create(GOOD)

        cluster.lead()

        await cluster.settle(lambda: len(cluster.running(good)) == 1)
        assert cluster.tasks(old) == []
