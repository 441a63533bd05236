"""The status of the managers, as `skep cluster status` shows it."""

from __future__ import annotations

from msgspec.structs import replace

from manager.monitoring.prometheus import PrometheusMetrics
from manager.routing.env import ManagerEnv
from manager.swarm.backup_file import AesGcmBackupCodec
from manager.swarm.status import get_cluster_status
from skep.api.types.monitoring.cluster_status import ClusterStatus
from tests.fakes.clock import FakeClock
from tests.fakes.leadership import FakeLeadership
from tests.fakes.small_cluster import SmallCluster, small_cluster
from tests.unit.manager.swarm.statuses import FakeStatusSource, build_status


async def _get_status(cluster: SmallCluster, statuses: FakeStatusSource) -> ClusterStatus:
    env = ManagerEnv(
        leadership=FakeLeadership(),
        members=cluster.members,
        statuses=statuses,
        store=cluster.store,
        backups=AesGcmBackupCodec(),
        metrics=PrometheusMetrics(lambda: ()),
        clock=FakeClock(),
    )
    return await get_cluster_status(env)


async def test_lag_is_counted_from_the_most_advanced_manager() -> None:
    async with small_cluster(managers=3) as cluster:
        others = {"10.0.0.2:2377": build_status(2, applied=45), "10.0.0.3:2377": build_status(3)}

        status = await _get_status(cluster, FakeStatusSource(others, build_status(1)))

        assert (status.LeaderID, status.HasQuorum, status.ClusterID) == ("m1", True, "c1")
        assert [member.Lag for member in status.Members] == [0, 5, 0]
        assert [member.Hostname for member in status.Members] == ["host-m1", "host-m2", "host-m3"]


async def test_unreachable_manager_is_shown_with_the_reason() -> None:
    async with small_cluster(managers=3) as cluster:
        others = {"10.0.0.2:2377": build_status(2)}

        status = await _get_status(cluster, FakeStatusSource(others, build_status(1)))

        unreachable = status.Members[2]
        assert status.HasQuorum
        assert (
            unreachable.IsReachable,
            unreachable.Term,
            "cannot be" in unreachable.Error,
        ) == (False, 0, True)


async def test_quorum_needs_a_reachable_majority_and_a_leader() -> None:
    async with small_cluster(managers=3) as cluster:
        assert not (await _get_status(cluster, FakeStatusSource({}, build_status(1)))).HasQuorum
        others = {"10.0.0.2:2377": build_status(2)}
        leaderless = replace(build_status(1), leader=0)
        assert not (await _get_status(cluster, FakeStatusSource(others, leaderless))).HasQuorum


async def test_learners_do_not_count_towards_the_quorum() -> None:
    async with small_cluster(managers=2) as cluster:
        cluster.members.members[1] = replace(cluster.members.members[1], is_learner=True)

        status = await _get_status(cluster, FakeStatusSource({}, build_status(1)))

        assert status.HasQuorum
        assert [member.IsVoter for member in status.Members] == [True, False]
