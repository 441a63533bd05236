"""Request analysis aborts a rollout or lets it continue, with all loops of the leader."""

from __future__ import annotations

import pytest

from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.core.traffic import current_period
from manager.rollouts.operations import control_rollout
from manager.services.revisions import retry_rollout
from manager.state.objects.rollout import RolloutState
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.networking.gateway import RequestCount, Side, SideRequestCount, StatusClass
from tests.fakes.access import user
from tests.fakes.gateway_traffic import BROKEN, GOOD, FakeGateway
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.rollouts.analysis.http_rollouts import (
    http_spec,
    start_http_rollout,
    traffic,
)
from tests.unit.manager.rollouts.harness import images, rollout

WAITS = "waits until this step has had 20 requests to the new tasks"


@pytest.mark.parametrize("labels", [{}, {"strategy": "blue-green", "steps": "100", "bake": "0"}])
async def test_broken_version_is_aborted(labels: dict[str, str]) -> None:
    async with service_cluster() as cluster, traffic(cluster, BROKEN):
        service_id = await start_http_rollout(cluster, **labels)

        await cluster.settle(lambda: rollout(cluster, service_id).is_finished)

        assert rollout(cluster, service_id).reason.startswith("errors: ")
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})


async def test_good_version_completes_across_changes_of_the_leader() -> None:
    async with service_cluster() as cluster, traffic(cluster):
        service_id = await start_http_rollout(cluster)

        await cluster.settle_with_failovers(lambda: images(cluster, service_id) == {"new": 4})


@pytest.mark.parametrize("steps", ["25:5s,100", "25:0,100", "100"])
async def test_step_waits_for_requests_and_continues_when_they_arrive(steps: str) -> None:
    async with service_cluster() as cluster:
        service_id = await start_http_rollout(cluster, steps=steps)

        await cluster.settle(lambda: rollout(cluster, service_id).reason == WAITS)

        assert rollout(cluster, service_id).step == 0
        assert cluster.service(service_id).update_status.State == "updating"
        async with traffic(cluster):
            await cluster.settle(lambda: images(cluster, service_id) == {"new": 4})


async def test_step_without_requests_pauses_at_the_deadline_and_can_be_promoted() -> None:
    async with service_cluster() as cluster:
        service_id = await start_http_rollout(cluster, deadline="1h")
        await cluster.settle(lambda: rollout(cluster, service_id).reason == WAITS)

        cluster.advance(3600)
        await cluster.settle(lambda: rollout(cluster, service_id).state is RolloutState.PAUSED)

        assert cluster.service(service_id).update_status.State == "paused"
        await control_rollout(cluster.cluster.env, service_id, RolloutCommand.PROMOTE)
        await cluster.settle(lambda: rollout(cluster, service_id).share == 100)


async def test_automatic_resume_waits_for_requests() -> None:
    async with service_cluster() as cluster:
        service_id = await start_http_rollout(
            cluster, resume="auto", webhook="http://approver", interval="1s"
        )
        await cluster.settle(lambda: rollout(cluster, service_id).reason == WAITS)
        cluster.advance(3600)
        await cluster.settle(lambda: rollout(cluster, service_id).state is RolloutState.PAUSED)
        paused = rollout(cluster, service_id)

        await cluster.settle(lambda: cluster.now_ns() > paused.since_ns + 5 * 10**9)

        assert rollout(cluster, service_id).since_ns == paused.since_ns
        async with traffic(cluster):
            await cluster.settle(lambda: images(cluster, service_id) == {"new": 4})


async def test_min_requests_can_be_removed_while_a_step_waits() -> None:
    async with service_cluster() as cluster:
        service_id = await start_http_rollout(cluster)
        await cluster.settle(lambda: rollout(cluster, service_id).reason == WAITS)

        await cluster.change(service_id, http_spec("new", min_requests="0"))

        await cluster.settle(lambda: images(cluster, service_id) == {"new": 4})


@pytest.mark.parametrize("on_fail", ["abort", "pause"])
async def test_retry_does_not_count_requests_of_the_first_attempt(on_fail: str) -> None:
    gateway = FakeGateway()
    async with service_cluster() as cluster:
        service_id = await start_http_rollout(cluster, on_fail=on_fail)
        async with traffic(cluster, BROKEN, gateway):
            await cluster.settle(lambda: rollout(cluster, service_id).reason.startswith("errors"))

        if on_fail == "pause":
            await control_rollout(cluster.cluster.env, service_id, RolloutCommand.RESUME)
        else:
            await retry_rollout(cluster.cluster.env, service_id, user("ada"))

        async with traffic(cluster, GOOD, gateway):
            await cluster.settle(lambda: images(cluster, service_id) == {"new": 4})


@pytest.mark.parametrize(
    ("level", "labels", "check"),
    [("0.3.0", {}, ""), ("0.3.0", {"compare": "statuses"}, "statuses"), ("0.4.0", {}, "statuses")],
)
async def test_older_level_compares_statuses_only_on_request(level, labels, check) -> None:
    def count(side: Side, status: StatusClass, total: int) -> SideRequestCount:
        requests = RequestCount(total, latencies=(total,), statuses=(0,) * status + (total,))
        period = current_period(active)
        return SideRequestCount(service_id=service_id, period=period, side=side, count=requests)

    async with service_cluster() as cluster:
        await cluster.cluster.set_level(CompatibilityLevel(level))
        service_id = await start_http_rollout(cluster, **labels)
        await cluster.settle(lambda: rollout(cluster, service_id).reason == WAITS)
        active = rollout(cluster, service_id)
        analyzer = cluster.reports.ensure_analyzer(cluster.store.view(), active)

        for batch in range(1, 11):
            canary = count(Side.CANARY, StatusClass.REDIRECT, 25 * batch)
            stable = count(Side.STABLE, StatusClass.SUCCESS, 75 * batch)
            analyzer.add("w1", "proxy", [canary, stable], batch * 10**9)

        assert analyzer.describe_failure().partition(":")[0] == check
