"""The leader records a series for each rollout, and keeps it after the end."""

from __future__ import annotations

import pytest

from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.operations import control_rollout, get_rollout_series
from manager.rollouts.series import loop
from manager.services.remove import remove_service
from manager.services.revisions import retry_rollout
from skep.api.types.deploys.rollouts import RolloutSeries
from tests.fakes.access import user
from tests.fakes.gateway_traffic import BROKEN, FakeGateway
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.rollouts.analysis import connections
from tests.unit.manager.rollouts.analysis.http_rollouts import (
    http_spec,
    start_http_rollout,
    traffic,
)
from tests.unit.manager.rollouts.harness import rollout, start_rollout


def series(cluster: ServiceCluster) -> RolloutSeries:
    return get_rollout_series(cluster.cluster.env, "web")


async def test_service_without_a_rollout_has_no_points() -> None:
    async with service_cluster() as cluster:
        await cluster.create(http_spec("old"))

        assert (series(cluster).Unit, series(cluster).Times) == ("requests", [])


async def test_errors_of_an_aborted_rollout_stay_until_the_retry() -> None:
    async with service_cluster() as cluster:
        service_id = await start_http_rollout(cluster)
        await cluster.settle(lambda: 25 in series(cluster).WantedShare)
        async with traffic(cluster, BROKEN):
            await cluster.settle(lambda: rollout(cluster, service_id).is_finished)
        await cluster.settle(lambda: series(cluster).Canary.ErrorPercent[-1] == 100)
        assert series(cluster).Times[-1] == pytest.approx(cluster.now_ns() / 1e9, abs=5)

        await retry_rollout(cluster.cluster.env, "web", user("ann"))

        await cluster.settle(lambda: bool(series(cluster).Times))
        assert {*series(cluster).Canary.ErrorPercent} == {None}


async def test_new_leader_and_restarted_proxy_give_no_spike() -> None:
    async with service_cluster() as cluster:
        service_id, gateway = await start_http_rollout(cluster, steps="25:pause,100"), FakeGateway()
        gateway.serve(rollout(cluster, service_id), 10**6)
        await cluster.depose()
        cluster.lead()
        await cluster.settle(lambda: bool(series(cluster).Times))

        async with traffic(cluster, gateway=gateway):
            await cluster.settle(lambda: len(series(cluster).Times) > 3)
            gateway.restart()
            await cluster.settle(lambda: len(series(cluster).Times) > 6)

        assert all(0 <= rate < 1000 for rate in series(cluster).Stable.PerSecond)
        assert series(cluster).Stable.PerSecond[-1] > 0


async def test_service_without_an_http_port_has_connections() -> None:
    async with service_cluster() as cluster, connections.traffic(cluster):
        await start_rollout(cluster, **connections.STEPS)

        await cluster.settle(lambda: any(series(cluster).Canary.PerSecond))

        assert (series(cluster).Unit, {*series(cluster).Canary.P50Ms}) == ("connections", {None})


async def test_uncounted_connections_have_no_rate() -> None:
    async with service_cluster() as cluster:
        await start_rollout(cluster, **connections.STEPS, max_failed_connections="off")

        await cluster.settle(lambda: 25 in series(cluster).WantedShare)

        assert {*series(cluster).Stable.PerSecond} == {None}


async def test_series_are_dropped_beyond_the_limit_and_with_their_service(monkeypatch) -> None:
    monkeypatch.setattr(loop, "MAX_FINISHED_SERIES", 1)
    async with service_cluster() as cluster:
        env = cluster.cluster.env
        recorders = env.rollout_collector().series
        service_id = await start_http_rollout(cluster)
        await cluster.settle(lambda: service_id in recorders)
        recorders["ended-earlier"] = recorders[service_id]

        await control_rollout(env, "web", RolloutCommand.ABORT)
        await cluster.settle(lambda: [*recorders] == [service_id])

        await remove_service(env, "web")
        await cluster.settle(lambda: not recorders)
