"""A manager without a leader says whether the cluster has one."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.monitoring.prometheus import PrometheusMetrics
from manager.relay.partition import explain_partition
from manager.routing.env import ManagerEnv
from manager.swarm.backup_file import AesGcmBackupCodec
from tests.fakes.clock import FakeClock
from tests.fakes.leadership import FakeLeadership
from tests.fakes.small_cluster import small_cluster
from tests.unit.manager.swarm.statuses import FakeStatusSource, build_status

CUT_OFF = (
    "the manager host-m2 is cut off from the leader host-m1 (10.0.0.1:2377), which host-m3 still "
    "follows: use that manager for now, and allow the managers' TCP port between host-m2 and "
    "host-m1 in both directions"
)


@pytest.mark.parametrize(
    ("answers", "known_leader", "expected"),
    [
        ({3: {}}, None, CUT_OFF),
        ({3: {}}, "10.0.0.1:2377", CUT_OFF),  # only its own connections fail
        ({1: {}, 3: {}}, None, CUT_OFF),  # only the leader's connections fail
        ({1: {}, 3: {}}, "10.0.0.1:2377", ""),
        ({3: {"leader": 0}}, None, ""),
        ({3: {"leader": 2}}, None, ""),
        ({3: {"term": 2}}, None, ""),
        ({}, None, ""),
    ],
)
async def test_explanation(
    answers: dict[int, dict[str, int]], known_leader: str | None, expected: str
) -> None:
    others = {
        f"10.0.0.{n}:2377": replace(build_status(n), **changes) for n, changes in answers.items()
    }
    async with small_cluster(managers=3) as cluster:
        env = ManagerEnv(
            leadership=FakeLeadership(is_leader=False, leader_address=known_leader),
            members=cluster.members,
            statuses=FakeStatusSource(others, build_status(2)),
            store=cluster.store,
            backups=AesGcmBackupCodec(),
            metrics=PrometheusMetrics(lambda: ()),
            clock=FakeClock(),
        )

        assert await explain_partition(env) == expected
