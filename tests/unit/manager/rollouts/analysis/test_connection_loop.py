"""Failed connections abort a rollout; without connections it continues."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.state.objects.rollout import ConnectionLimit
from manager.state.objects.rollout import RolloutState as R
from skep.api.compatibility import CompatibilityLevel
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.support.waiting import until
from tests.unit.manager.rollouts.analysis.connections import STEPS, traffic
from tests.unit.manager.rollouts.harness import images, rollout, start_rollout

pytestmark = pytest.mark.usefixtures("leaders")


async def test_new_tasks_that_refuse_connections_abort_the_rollout() -> None:
    async with service_cluster() as cluster, traffic(cluster, refused_by="new"):
        service_id = await start_rollout(cluster, **STEPS)

        await cluster.settle(lambda: rollout(cluster, service_id).is_finished)

        assert "connections to the new tasks failed" in rollout(cluster, service_id).reason
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})
        await cluster.settle(lambda: not cluster.sessions.connections.services)


@pytest.mark.slow_cases
@pytest.mark.parametrize("label", [{}, {"max_failed_connections": "1%"}])
async def test_new_tasks_that_accept_connections_are_promoted(label: dict[str, str]) -> None:
    async with service_cluster() as cluster, traffic(cluster):
        if label:
            cluster.failover_skew_s = 0  # a leader that is ahead would end the step without data
        service_id = await start_rollout(cluster, **STEPS, **label)

        await cluster.settle(lambda: images(cluster, service_id) == {"new": 4})


@pytest.mark.slow_cases
async def test_rollout_continues_without_connections() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **STEPS)

        await cluster.settle(lambda: images(cluster, service_id) == {"new": 4})


async def test_explicit_check_pauses_the_rollout_without_connections() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **STEPS, max_failed_connections="1%")

        await cluster.settle(lambda: rollout(cluster, service_id).state is R.PAUSED)

        assert "only 0 connections" in rollout(cluster, service_id).reason
        assert images(cluster, service_id) == {"old": 4, "new": 1}


@pytest.mark.slow_cases
async def test_disabled_check_never_aborts() -> None:
    async with service_cluster() as cluster, traffic(cluster, refused_by="new"):
        service_id = await start_rollout(cluster, **STEPS, max_failed_connections="off")

        await cluster.settle(lambda: images(cluster, service_id) == {"new": 4})


async def start_quiet_rollout(cluster: ServiceCluster, level: CompatibilityLevel) -> str:
    """Start a step of an hour, whose check never has enough connections."""
    service_id = await start_rollout(cluster, **{**STEPS, "steps": "25:1h,100"}, deadline="1h")

    def change(tx) -> None:  # the label would make the check a required one
        stored = tx.rollouts.require(service_id)
        analysis = replace(stored.analysis, connections=ConnectionLimit(5, 100_000))
        tx.rollouts.update(replace(stored, analysis=analysis))
        for swarm in [*tx.clusters]:
            tx.clusters.update(replace(swarm, compatibility_level=level))

    await cluster.store.update(change)
    await cluster.settle(lambda: rollout(cluster, service_id).state is R.HOLDING)
    cluster.advance(400)
    return service_id


async def test_few_refused_connections_let_the_step_end_at_an_older_level() -> None:
    async with service_cluster() as cluster:
        service_id = await start_quiet_rollout(cluster, CompatibilityLevel.V0_4)
        async with traffic(cluster, refused_by="new"):
            await cluster.settle(
                lambda: cluster.sessions.connections.get_counts(
                    frozenset(task.id for task in cluster.running(service_id))
                )
            )
            cluster.advance(4000)

            await cluster.settle(lambda: rollout(cluster, service_id).share == 100)


async def test_few_refused_connections_hold_the_step_also_across_a_pause() -> None:
    async with service_cluster() as cluster:
        service_id = await start_quiet_rollout(cluster, CompatibilityLevel.V0_5)
        async with traffic(cluster, refused_by="new"):
            await cluster.settle(lambda: cluster.sessions.connections.undecided.get(service_id))
            cluster.advance(4000)  # a leader's clock may be behind
            await until(lambda: "enough connections" in rollout(cluster, service_id).reason)

        cluster.advance(4000)
        await cluster.settle(lambda: rollout(cluster, service_id).state is R.PAUSED)
        await cluster.settle(lambda: cluster.sessions.connections.undecided.get(service_id))

        assert rollout(cluster, service_id).share == 25
