"""`docker swarm leave` on a manager: refused with Docker's messages, or forced."""

from __future__ import annotations

from functools import partial

import pytest
from msgspec.structs import replace

from manager.nodes.role_loop import RoleLoop
from manager.raft.leadership import ApiRequest, ApiResponse
from manager.routing.local_call import serve_local
from manager.swarm import leave as leaving
from manager.swarm.leave import leave
from skep.api.swarm_errors import (
    CutOffManagerLeaves,
    LastManagerLeaves,
    ManagerLeaves,
    QuorumLeaves,
)
from tests.fakes.manager_app import ManagerApp
from tests.fakes.small_cluster import SmallCluster, small_cluster


async def _respond_no_leader(request: ApiRequest) -> ApiResponse:
    return ApiResponse(503, (), b'{"message": "no leader"}')


@pytest.mark.parametrize(
    ("managers", "unreachable", "error"),
    [
        (1, 0, LastManagerLeaves),
        (2, 0, QuorumLeaves),
        (3, 0, ManagerLeaves),
        (3, 1, QuorumLeaves),
        (5, 1, ManagerLeaves),
        (5, 2, QuorumLeaves),
    ],
)
async def test_error_depends_on_the_effect_on_the_quorum(
    managers: int, unreachable: int, error: type[ManagerLeaves]
) -> None:
    async with small_cluster(managers=managers) as cluster:
        for number in range(managers - unreachable, managers):
            unreachable_member = replace(cluster.members.members[number], is_reachable=False)
            cluster.members.members[number] = unreachable_member

        with pytest.raises(ManagerLeaves) as caught:
            await leave(cluster.env, _respond_no_leader, force=False)

        assert error is type(caught.value)


async def test_cut_off_manager_gets_its_own_error() -> None:
    async with small_cluster(managers=3) as cluster:
        cluster.members.members = list(cluster.members.list_local())

        with pytest.raises(CutOffManagerLeaves):
            await leave(cluster.env, _respond_no_leader, force=False)


async def _call_and_reconcile(
    cluster: SmallCluster, app: ManagerApp, request: ApiRequest
) -> ApiResponse:
    reply = await serve_local(app.app, request)
    await RoleLoop("m2", cluster.store, cluster.members).reconcile()
    return reply


async def test_forced_leave_makes_the_manager_a_worker_first() -> None:
    async with small_cluster(managers=3) as cluster:
        call_api = partial(_call_and_reconcile, cluster, ManagerApp(cluster))

        await leave(cluster.env, call_api, force=True)

        assert cluster.node("m1").spec.Role == "worker"
        assert [member.raft_id for member in cluster.members.members] == [2, 3]


async def test_forced_leave_of_the_last_manager_does_not_retry_the_demotion() -> None:
    async with small_cluster(managers=1) as cluster:
        app = ManagerApp(cluster)

        await leave(cluster.env, partial(serve_local, app.app), force=True)

        assert cluster.node("m1").spec.Role == "manager"


async def test_forced_leave_times_out_if_the_member_is_not_removed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(leaving, "DEMOTION_TIMEOUT_S", 0.1)
    async with small_cluster(managers=3) as cluster:
        app = ManagerApp(cluster)

        await leave(cluster.env, partial(serve_local, app.app), force=True)

        assert len(cluster.members.members) == 3
