"""Findings about an unfinished upgrade, and a node whose addition or removal was interrupted."""

import msgspec
import pytest
from msgspec.structs import replace

from manager.monitoring.overview.core.observations import Observations
from manager.monitoring.overview.core.overview import list_findings
from skep.api.types.cluster.machines import REMOVING_LABEL
from skep.api.types.swarm import SwarmSpec
from skep.client.machines.upgrade.core.claim import add_claim, remove_claim, restore_heartbeat
from skep.process.times import SECOND_NS
from tests.fakes.small_cluster import small_cluster


def list_reports(cluster, age_s):
    view = cluster.store.view()
    (stored,) = view.clusters
    observed = Observations(has_leader=True, voters=(), gateway_reports={})
    findings = list_findings(view, observed, stored.meta.updated_ns + age_s * SECOND_NS)
    return [
        f
        for f in findings
        if f.Command.startswith(("skep cluster upgrade", "skep node add", "skep node rm"))
    ]


async def change_spec(cluster, change):
    def update(tx):
        (stored,) = tx.clusters
        spec = msgspec.convert(change(msgspec.to_builtins(stored.spec)), SwarmSpec)
        tx.clusters.update(replace(stored, spec=spec))

    await cluster.store.update(update)


async def test_upgrade_is_a_change_until_it_stalls_and_then_a_warning_until_it_ends():
    async with small_cluster(workers=1) as cluster:
        await change_spec(cluster, lambda spec: add_claim(spec, "w1", "run"))
        (running,), (stalled,) = list_reports(cluster, 60), list_reports(cluster, 200)
        await change_spec(cluster, remove_claim)

        assert (running.Level, stalled.Level) == ("progress", "warning")
        assert (stalled.Message, stalled.Command) == (
            "an upgrade is unfinished at host-w1: run its command again; until it ends, a lost "
            "node is noticed after 3 min",
            "skep cluster upgrade",
        )
        assert list_reports(cluster, 200) == []


async def test_upgrade_that_has_given_up_is_a_warning_at_once():
    async with small_cluster() as cluster:
        await change_spec(cluster, lambda spec: restore_heartbeat(add_claim(spec, "gone", "run")))

        assert [(f.Level, f.Message) for f in list_reports(cluster, 0)] == [
            ("warning", "an upgrade is unfinished at gone: run its command again")
        ]


@pytest.mark.parametrize(
    ("availability", "labels", "manager_labels", "age_s", "expected"),
    [
        ("pause", {"io.skep.joining": "true"}, {}, 10, ["joining"]),
        ("pause", {"io.skep.joining": "true"}, {}, 200, ["join-unfinished"]),
        ("pause", {}, {"skep.ssh": "node1"}, 200, ["join-unfinished"]),
        ("pause", {"skep.ssh": "node2"}, {"skep.ssh": "node1"}, 200, []),
        ("pause", {}, {}, 200, []),
        ("active", {"io.skep.joining": "true"}, {}, 200, []),
    ],
)
async def test_node_is_reported_if_its_join_has_paused_it_but_not_if_a_user_has(
    availability, labels, manager_labels, age_s, expected
):
    def set_fields(**fields):
        return lambda node: replace(node, spec=replace(node.spec, **fields))

    async with small_cluster(workers=1) as cluster:
        await cluster.change_node("m1", set_fields(Labels=manager_labels))
        await cluster.change_node("w1", set_fields(Labels=labels, Availability=availability))

        assert [finding.Reason for finding in list_reports(cluster, age_s)] == expected


async def test_removal_is_a_change_until_it_stalls_and_then_a_warning():
    def mark(tx):
        node = tx.nodes.require("w1")
        tx.nodes.update(replace(node, spec=replace(node.spec, Labels={REMOVING_LABEL: "true"})))

    async with small_cluster(workers=1) as cluster:
        await cluster.store.update(mark)
        (running,), (stalled,) = list_reports(cluster, 60), list_reports(cluster, 200)

    assert (running.Level, stalled.Level) == ("progress", "warning")
    assert (stalled.Reason, stalled.Command) == ("removal-unfinished", "skep node rm w1")
