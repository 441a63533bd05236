"""The statistics of rollouts appear in their status, history and metrics."""

from __future__ import annotations

import dataclasses

import pytest

from manager.rollouts.core.history import MAX_RESULTS
from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.metrics import build_rollout_gauges
from manager.rollouts.operations import control_rollout, list_rollout_results
from manager.services.remove import remove_service
from manager.services.revisions import retry_rollout
from manager.services.update import roll_back_service
from skep.api.types.deploys.rollouts import RolloutResult
from tests.fakes.access import user
from tests.fakes.gateway_traffic import BROKEN
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.rollouts.analysis import connections
from tests.unit.manager.rollouts.analysis.http_rollouts import (
    http_spec,
    start_http_rollout,
    traffic,
)
from tests.unit.manager.rollouts.harness import rollout, start_rollout
from tests.unit.manager.rollouts.results import advance_to_gate, status


def stored_results(cluster: ServiceCluster) -> list[RolloutResult]:
    """Return the history as a follower sees it, without the leader's counters."""
    return list_rollout_results(
        dataclasses.replace(cluster.cluster.env, rollout_collector=lambda: None), "web"
    )


async def test_status_has_the_statistics_of_each_side_and_check() -> None:
    async with service_cluster() as cluster:
        await advance_to_gate(cluster, max_errors="1%", webhook="http://approver")
        await cluster.settle(lambda: status(cluster).Checks[-1].State == "passing")

        stable, canary = status(cluster).Sides

        assert (stable.WantedShare, canary.WantedShare) == (75, 25)
        assert stable.Requests + canary.Requests == 4000
        assert canary.MeasuredShare == round(100 * canary.Requests / 4000, 2)
        assert (7 < canary.P50Ms <= 10, 75 < canary.P99Ms <= 100) == (True, True)
        assert {check.Name: check.State for check in status(cluster).Checks} == {
            "errors": "passing",
            "latency": "pending",
            "max-errors": "passing",
            "min-requests": "passing",
            "webhook": "passing",
        }


async def test_status_measures_connections_without_an_http_port() -> None:
    async with service_cluster() as cluster, connections.traffic(cluster):
        await start_rollout(cluster, strategy="canary", steps="25:pause,100", interval="1s")

        # The clients connect to each of the five tasks alike, whatever its weight.
        await cluster.settle(
            lambda: (
                [(side.WantedShare, side.MeasuredShare) for side in status(cluster).Sides]
                == [(75, 80), (25, 20)]
            )
        )

        await cluster.settle(
            lambda: (
                [(check.Name, check.State) for check in status(cluster).Checks]
                == [("max-failed-connections", "passing")]
            )
        )


async def test_analysis_result_is_stored_and_its_counters_are_released() -> None:
    async with service_cluster() as cluster, traffic(cluster, BROKEN):
        await start_http_rollout(cluster)

        await cluster.settle(lambda: any(result.Sides for result in stored_results(cluster)))

        [result] = stored_results(cluster)
        assert (result.State, result.StableImage, result.NewImage) == ("aborted", "old", "new")
        assert result.Reason == f"errors: {result.Checks[0].Message}"
        assert (result.Checks[0].State, result.Sides[1].WantedShare) == ("failing", 25)
        assert result.Sides[1].Errors == result.Sides[1].Requests
        await cluster.settle(lambda: not cluster.reports.analyzers)
        await cluster.depose()
        cluster.lead()
        assert (status(cluster).Sides, status(cluster).Checks) == (result.Sides, result.Checks)


@pytest.mark.parametrize("end", ["abort", "rollback", "replacement"])
async def test_rollout_that_a_user_ends_keeps_its_statistics(end: str) -> None:
    async with service_cluster() as cluster:
        service_id = await advance_to_gate(cluster)
        sides = status(cluster).Sides

        if end == "abort":
            await control_rollout(cluster.cluster.env, service_id, RolloutCommand.ABORT)
        elif end == "rollback":
            version = cluster.service(service_id).meta.version_index
            await roll_back_service(cluster.cluster.env, service_id, version)
        else:
            await cluster.change(service_id, http_spec("newer"))

        await cluster.settle(
            lambda: [result.Sides for result in stored_results(cluster)] == [sides]
        )


async def test_history_keeps_the_latest_results() -> None:
    async with service_cluster() as cluster:
        service_id = await start_http_rollout(cluster)
        revisions = []
        for _ in range(MAX_RESULTS + 2):
            revisions.append(rollout(cluster, service_id).canary)
            await control_rollout(cluster.cluster.env, service_id, RolloutCommand.ABORT)
            await retry_rollout(cluster.cluster.env, service_id, user("ada"))

        assert [result.NewRevision for result in stored_results(cluster)] == revisions[:1:-1]


async def test_no_result_is_stored_while_a_manager_is_older(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("tests.fakes.small_cluster.SCHEMA", 2)
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, strategy="blue-green", bake="1s")

        await cluster.settle(lambda: rollout(cluster, service_id).is_finished)
        await cluster.settle(lambda: not cluster.sessions.connections.totals)

        assert (cluster.store.view().schema, stored_results(cluster)) == (2, [])


async def test_removed_service_leaves_no_counts() -> None:
    async with service_cluster() as cluster:
        service_id = await advance_to_gate(cluster)

        await remove_service(cluster.cluster.env, service_id)

        await cluster.settle(lambda: not cluster.reports.analyzers)
        await cluster.settle(lambda: not cluster.sessions.connections.totals)


async def test_metrics_have_the_state_the_sides_the_checks_and_the_outcomes() -> None:
    async with service_cluster() as cluster:
        service_id = await advance_to_gate(cluster)
        canary = status(cluster).Sides[1]
        await control_rollout(cluster.cluster.env, service_id, RolloutCommand.ABORT)

        gauges = build_rollout_gauges(cluster.store.view(), cluster.cluster.env.rollout_collector())

        values = {
            (gauge.name.removeprefix("skep_rollout_"), *labels[1:]): value
            for gauge in gauges
            for labels, value in gauge.values
        }
        expected = {
            ("state", "aborted"): 1,
            ("state", "paused"): 0,
            ("wanted_share_ratio", "canary"): 0.25,
            ("measured_share_ratio", "canary"): round(canary.MeasuredShare / 100, 6),
            ("requests", "canary"): canary.Requests,
            ("errors", "canary"): 0,
            ("latency_seconds", "canary", "0.99"): round(canary.P99Ms / 1000, 6),
            ("check_state", "errors", "passing"): 1,
            ("check_value", "min-requests", "min_requests"): 20,
            ("outcomes", "aborted"): 1,
        }
        assert {key: values.get(key) for key in expected} == expected
