"""The findings about replication groups, and their view in `skep status` and the metrics."""

from __future__ import annotations

import pytest

from manager.monitoring.metrics import build_replication_gauges
from manager.monitoring.overview.core.observations import Observations
from manager.monitoring.overview.core.overview import build_overview
from manager.monitoring.overview.core.recent_changes import WINDOW_NS, RecentChanges
from manager.monitoring.overview.core.replication import check_replication, list_group_statuses
from manager.state.queries.replication import list_members
from skep.api.types.data.replication import MemberRole
from skep.client.output.overview import format_overview
from tests.unit.manager.data.groups import (
    group,
    groups_fixture,  # noqa: F401 - a fixture
)
from tests.unit.manager.orchestrator.claims.world import app, set_availability
from tests.unit.manager.stacks.harness import stack


def map_lags(groups, lags):
    tasks = (member.task for member in list_members(groups.view, groups.get("db")))
    return {task.node_id: {task.id: lags[task.slot]} for task in tasks if task.slot in lags}


def check(groups, after_s=0.1, lags=None):
    groups.wait(after_s)
    findings = check_replication(
        groups.view, map_lags(groups, lags or {}), groups.env.store.now_ns()
    )
    return [f"{'unknown' if f.IsUnknown else f.Level} {f.Reason}" for f in findings]


def test_standby_that_stays_behind_is_a_warning_and_the_last_one_an_error(groups):
    assert check(groups) == []
    groups.stuck = {3}
    assert check(groups, 1) == ["progress member-syncing"]
    assert check(groups, 30) == ["warning member-not-synced"]
    groups.stuck = {2, 3}
    assert check(groups, 1)[0] == "error no-synced-standby"


def test_group_needs_exactly_one_known_primary(groups):
    groups.roles = {2: MemberRole.PRIMARY}
    assert check(groups, 1) == ["error several-primaries"]
    groups.roles = {1: MemberRole.STANDBY}
    assert check(groups, 31) == ["error no-primary"]
    groups.roles = {1: MemberRole.UNKNOWN}
    assert check(groups, 31) == ["unknown no-primary", "unknown member-unknown"]


def test_lost_member_names_its_recovery(groups):
    groups.lose(lost := groups.home(1))

    [finding] = check_replication(groups.view, {}, groups.env.store.now_ns())

    assert (finding.Reason, finding.NodeID) == ("member-missing", lost)
    assert finding.Command == f"skep node recover host-{lost} --dry-run"


@pytest.mark.slow
def test_update_of_another_service_does_not_explain_a_waiting_member(groups):
    groups.deploy(stack(group(), app("web")))
    groups.wait(WINDOW_NS / 1e9)
    groups.deploy(stack(group(), app("web", image="v2")))
    groups.lose(lost := groups.home(2))
    groups.call(groups.env.store.update(lambda tx: tx.nodes.remove(lost)))
    groups.wait(30)

    cause = RecentChanges(groups.view).explain(groups.get("db"), groups.env.store.now_ns())

    assert cause.text.startswith(f"the removal of node host-{lost}, which had the data of shop_db")


def test_drained_member_names_its_activation(groups):
    set_availability(groups, home := groups.home(2), "drain")
    groups.wait(15)

    [finding] = check_replication(groups.view, {}, groups.env.store.now_ns())

    assert finding.Command == f"skep node activate host-{home}"


def test_large_or_unknown_lag_is_reported(groups):
    groups.run(group({"skep.replication.lag": "lag"}))
    groups.primary = 1

    assert check(groups, 32, {2: 0, 3: 100}) == []
    assert check(groups, lags={2: 1 << 30}) == [
        "warning replication-lag",
        "unknown replication-lag",
    ]


def test_update_with_a_switchover_raises_no_alarm(groups):
    groups.start(stack(group(image="v2")))

    seen = {finding for _ in range(400) for finding in check(groups)}

    assert groups.images["db"] == ["v2"] * 3
    assert seen == {"progress member-syncing", "progress roles-changing"}


def test_restore_raises_no_alarm(groups):
    groups.start_restore("shop_rows", Replace=True)

    seen = {finding for _ in range(150) for finding in check(groups)}

    assert (groups.rows, seen) == (["old"] * 3, set())


def test_status_and_metrics_show_each_member(groups):
    groups.stuck = {3}
    groups.wait(1)
    lags = map_lags(groups, {2: 2000})

    observed = Observations(has_leader=True, voters=[], lags=lags)
    lines = [*format_overview(build_overview(groups.view, observed, 0), has_details=False)]

    assert lines[-4:] == [
        "Replication:",
        f"  shop_db.1 on host-{groups.home(1)}: primary",
        f"  shop_db.2 on host-{groups.home(2)}: synced standby, 2kB behind",
        f"  shop_db.3 on host-{groups.home(3)}: standby, not synced",
    ]
    members, lag = build_replication_gauges(groups.view, lags)
    assert {state for (_, state), count in members.values if count} == {
        "primary",
        "synced",
        "unsynced",
    }
    assert lag.values == [(("shop_db", "shop_db.2"), 2000)]


def test_roles_are_unknown_without_a_leader(groups):
    [status] = list_group_statuses(groups.view, {}, is_stale=True)

    assert [member.State for member in status.Members] == ["unknown"] * 3
