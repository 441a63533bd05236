"""Gauges of the quorum and of the nodes' certificates."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.monitoring.metrics import build_ca_gauges, build_quorum_gauges
from manager.raft.core.managers import RaftMember
from manager.state.objects.node import NodeCertificate
from skep.api.types.nodes import NodeStatus
from tests.fakes.small_cluster import NOW_NS, small_cluster
from tests.fakes.web_certificates import make_certificate


@pytest.mark.parametrize(("is_reachable", "counts"), [(True, [2, 2]), (False, [2, 1]), (None, [2])])
def test_quorum_omits_learners_and_unknown_reachability(is_reachable, counts) -> None:
    voter = RaftMember(raft_id=1, node_id="m", address="", is_reachable=True)
    members = [voter, replace(voter, is_reachable=is_reachable), replace(voter, is_learner=True)]

    assert [gauge.values[0][1] for gauge in build_quorum_gauges(members)] == counts


async def test_oldest_certificate_is_the_most_used_one_of_a_live_node() -> None:
    async with small_cluster(workers=3) as cluster:
        for node_id, days, state in (("w1", 90, "ready"), ("w2", 20, "ready"), ("w3", 1, "down")):
            pem = make_certificate("node", start_ns=NOW_NS - 19 * 86400 * 10**9, days=days).chain
            fields = {
                "certificate": NodeCertificate(certificate=pem),
                "status": NodeStatus(State=state),
            }
            await cluster.change_node(node_id, lambda node, fields=fields: replace(node, **fields))

        _, oldest = build_ca_gauges(cluster.store.view(), NOW_NS)

        assert oldest.values == [((cluster.node("w2").display_name,), pytest.approx(0.95))]
