"""Missing evidence is a finding."""

import pytest
from msgspec.structs import replace

from manager.health.core.evidence import Evidence
from skep.api.types.nodes import NodeState, NodeStatus
from tests.fakes.small_cluster import worker_node

READY = NodeStatus(State=NodeState.READY, Addr="192.0.2.9")


def list_reasons(overview):
    return [(finding.Kind, finding.Reason) for finding in overview.Problems]


@pytest.mark.parametrize(("now_s", "state"), [(18, "passed"), (19, "unknown")])
async def test_report_counts_for_two_periods_and_has_the_age_of_its_checks(shop, now_s, state):
    evidence = {node.id: Evidence(7, 10, period_s=4) for node in shop.view.nodes}

    checks = {check.Name: check for check in shop.inspect(evidence=evidence, now_s=now_s).Checks}

    assert (checks["the gateway"].State, checks["the gateway"].AgeSeconds) == (state, now_s - 7)


async def test_node_with_a_pending_check_is_unknown_and_names_the_check(shop):
    evidence = {node.id: Evidence(0, 0, period_s=4) for node in shop.view.nodes}
    evidence["w1"] = Evidence(0, 0, period_s=4, pending_check="the disks")

    finding = shop.inspect(evidence=evidence).Problems[0]

    assert (finding.Reason, finding.IsUnknown) == ("node-silent", True)
    assert finding.Message == "it is connected, but has not finished checking the disks"


async def test_many_silent_nodes_are_one_finding(shop):
    for number in range(20):
        await shop.put(replace(worker_node(f"n{number}"), status=READY))

    assert list_reasons(shop.inspect(evidence={})) == [("cluster", "node-silent")]


async def test_follower_without_the_leaders_reports_fails_for_older_clients_too(shop):
    (finding,) = shop.inspect(gateway_reports=None).Problems

    assert (finding.Level, finding.Reason, finding.IsUnknown) == ("error", "incomplete", True)


async def test_manager_outside_raft_is_named_once_it_has_had_time_to_join(shop):
    node = shop.view.nodes.require("w1")
    await shop.put(replace(node, spec=replace(node.spec, Role="manager")))
    assert list_reasons(shop.inspect(member_ids=["m1"])) == []

    shop.wait(30)

    assert list_reasons(shop.inspect(member_ids=["m1"])) == [("node", "manager-missing")]
