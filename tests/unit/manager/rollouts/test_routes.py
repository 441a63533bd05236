"""Any manager shows a rollout: with the leader's statistics if possible, and else without."""

from __future__ import annotations

import dataclasses
from functools import partial
from typing import Any

import msgspec
import pytest

from manager.raft.leadership import ApiRequest, ApiResponse
from manager.raft.proposals import NotLeader
from manager.routing.local_call import serve_local
from manager.server.leader_proxy import serve_forwarded
from tests.fakes.leadership import FakeLeader, FakeLeadership, Serve
from tests.fakes.manager_app import create_test_app
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.rollouts.results import advance_to_gate


async def get_from_follower(
    cluster: ServiceCluster, leader: Serve | None, path: str
) -> tuple[int, Any]:
    env = dataclasses.replace(cluster.cluster.env, rollout_collector=lambda: None)
    leadership = FakeLeadership(is_leader=False, leader_address=None if leader is None else "a:1")
    app = create_test_app(env, leadership, FakeLeader({} if leader is None else {"a:1": leader}))
    response = await serve_local(app, ApiRequest("GET", path, b"", (), b""))
    return response.status, msgspec.json.decode(response.body)


async def deposed(request: ApiRequest) -> ApiResponse:
    raise NotLeader


async def test_follower_returns_the_statistics_of_the_leader() -> None:
    async with service_cluster() as cluster:
        await advance_to_gate(cluster)
        leader = partial(
            serve_forwarded, create_test_app(cluster.cluster.env, FakeLeadership(), FakeLeader())
        )

        _, status = await get_from_follower(cluster, leader, "/services/web/rollout")

        assert sum(side["Requests"] for side in status["Sides"]) == 4000
        assert await get_from_follower(cluster, leader, "/services/web/rollouts") == (200, [])
        assert (await get_from_follower(cluster, leader, "/services/other/rollout"))[0] == 404


@pytest.mark.parametrize(("leader", "is_stale"), [(None, True), (deposed, False)])
async def test_follower_omits_statistics_without_the_leader(
    leader: Serve | None, is_stale: bool
) -> None:
    async with service_cluster() as cluster:
        await advance_to_gate(cluster)

        _, status = await get_from_follower(cluster, leader, "/services/web/rollout")

        assert (status["State"], status["Sides"], status["IsStale"]) == ("paused", [], is_stale)


async def test_without_a_leader_a_follower_does_not_deny_that_a_service_exists() -> None:
    async with service_cluster() as cluster:
        assert (await get_from_follower(cluster, None, "/services/web/rollout"))[0] == 503
