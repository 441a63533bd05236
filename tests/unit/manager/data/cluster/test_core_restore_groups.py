"""A replication group in a cluster that was restored on new machines."""

import pytest

from manager.data.cluster.core.summary import summarize_state
from manager.monitoring.overview.core.observations import Observations
from manager.monitoring.overview.core.overview import build_overview
from manager.orchestrator.orphans import _build_orphan_change
from skep.api.types.data.cluster_backups import RestoredCluster
from skep.client.commands.cluster.repository import _describe_restore
from tests.unit.manager.data.groups import (
    ROWS,
    groups_fixture,  # noqa: F401 - a fixture
)


def replace_nodes(groups):
    homes = [*map(groups.home, ROWS)]
    for home in homes:
        groups.cut_off(home, loses_power=True)

    def remove(tx):
        for home in homes:
            tx.nodes.remove(home)
            _build_orphan_change(home)(tx)

    groups.call(groups.env.store.update(remove))
    for _ in homes:
        groups.add_node()
    groups.wait(30)


def test_printed_steps_rebuild_the_group(groups):
    counts = summarize_state(groups.view).Groups
    result = RestoredCluster(NodeID="n", ClusterID="c", Time="2027-01-01T00:00:00Z", Groups=counts)
    replace_nodes(groups)

    steps = "\n".join(_describe_restore(result, "join"))
    groups.recover(All=True, Rebuild=[*counts])

    assert "shop_db needs 3 nodes" in steps
    assert "skep node recover --all --rebuild shop_db\n" in steps
    assert groups.rows == ["old"] * 3


def test_refusal_names_a_backup_that_is_newer_than_the_state(groups):
    newest = groups.back_up("shop_rows", age_h=0)
    replace_nodes(groups)

    [plan] = groups.recover(All=True).Groups

    assert plan.Problems[0].endswith(f"loses all writes since {newest.Time[:19]}Z")
    assert "Bring" not in plan.Problems[0]


@pytest.mark.slow
def test_status_names_the_rebuild_and_blames_no_earlier_restore(groups):
    groups.restore("shop_rows", Replace=True)
    groups.wait(130)
    replace_nodes(groups)

    observed = Observations(has_leader=True, voters=[])
    findings = build_overview(groups.view, observed, groups.env.store.now_ns()).Problems

    [finding] = [f for f in findings if "0 of 3 tasks run" in f.Message]
    assert "the stop for" not in finding.After
    assert "rebuild" in finding.Message
