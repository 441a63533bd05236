"""Backups of a replication group."""

from __future__ import annotations

import pytest

from manager.data.backups.core.members import locate_backup_source
from manager.data.listing.core.rows import group_volumes, render_rows
from manager.data.status.core.findings import list_advice
from manager.data.trials.core.plan import build_trial
from manager.data.trials.core.task import build_trial_task
from manager.services.core.backup_admission import check_backup_labels
from skep.api.anonymous_volumes import build_anonymous_volume_name
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import Conflict
from skep.api.labels.volume_use import check_volume_labels
from skep.api.types.data.replication import MemberRole
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from tests.unit.manager.data.groups import (
    ROWS,
    group,
    groups_fixture,  # noqa: F401 - a fixture
)
from tests.unit.manager.orchestrator.claims.world import app, release_claims, volume

HOOK = {"skep.backup.before": "checkpoint"}


@pytest.mark.slow_cases
@pytest.mark.parametrize("lost", ROWS)
def test_backup_reads_the_primary_under_one_name_whichever_node_is_down(groups, lost):
    groups.run(group(HOOK))
    groups.lose(groups.home(lost))
    groups.write("newest")

    backup = groups.take_backup(ROWS[lost])

    node_id, step = groups.backups[-1]
    assert (backup.phase, node_id) == (Phase.COMPLETED, groups.home(groups.primary))
    assert groups.view.tasks.require(step.ContainerID).slot == groups.primary
    history = [(s.Volume, groups.nodes.texts[s.ID]) for s in groups.nodes.snapshots]
    assert history == [("shop_rows", "old"), ("shop_rows", "newest")]


def test_single_server_restores_the_backup_of_its_former_group(groups):
    groups.primary = 2
    groups.write("of the group")
    groups.take_backup()
    groups.write("later")
    home = groups.run(app("db", volume("shop_rows")))

    restore = groups.restore("shop_rows", Replace=True)

    assert (restore.phase, restore.group) == (Phase.COMPLETED, None)
    assert groups.read(home)["shop_rows"] == "of the group"


def test_schedule_covers_the_group_once_and_ends_the_advice(groups):
    assert [advice.Names for advice in list_advice(groups.view)] == [["shop_rows"]]

    groups.run(group({"skep.backup.schedule": "* * * * *"}))
    groups.wait(65)

    assert {(s.Volume, groups.nodes.texts[s.ID]) for s in groups.nodes.snapshots[1:]} == {
        ("shop_rows", "new")
    }
    assert list_advice(groups.view) == []
    rows = render_rows(groups.view, group_volumes(groups.view, {}), 0)
    assert [row.Name for row in rows if row.LastBackup] == [*ROWS.values()]


def test_backup_fails_while_two_members_claim_to_be_the_primary(groups):
    groups.roles[2] = MemberRole.PRIMARY
    groups.wait(1)

    backup = groups.take_backup()

    assert backup.phase is Phase.FAILED
    assert "no member of shop_db is known to have current data" in backup.message


def test_backup_runs_while_the_first_member_clones(groups):
    groups.add_node()
    groups.lose(lost := groups.home(1))
    groups.stuck = {1}
    groups.start_recovery(lost)

    assert groups.take_backup().phase is Phase.COMPLETED


def test_backup_runs_while_the_first_member_has_no_node(groups):
    groups.lose(lost := groups.home(1))
    release_claims(groups, "shop_db.1")
    groups.agents[lost].disk.volumes.clear()
    groups.report_all()

    assert groups.take_backup().phase is Phase.COMPLETED


def test_trial_starts_one_member_alone_on_a_node_that_is_up(groups):
    groups.lose(groups.home(1))

    trial = build_trial(groups.view, locate_backup_source(groups.view, "shop_rows"), "t")

    [replica] = trial.trial.replicas
    container = build_trial_task(groups.view, trial, replica, 0).spec.ContainerSpec
    assert (trial.target_node_id, replica.starts) == (groups.home(2), True)
    assert [mount.Source or "" for mount in container.Mounts] == ["skep-staging-t-0", ""]
    assert "SKEP_TRIAL=1" in container.Env


def test_member_state_is_not_backed_up(groups):
    with pytest.raises(Conflict, match="the group's data is backed up as shop_rows"):
        groups.take_backup("shop_state-1")


def test_group_takes_no_backup_with_a_stop():
    with pytest.raises(InvalidSpec, match="would stop the primary"):
        check_backup_labels(group({"skep.backup.stop": "true"}))


def test_member_state_needs_a_group():
    with pytest.raises(InvalidSpec, match="needs a replication group"):
        check_volume_labels(app("db", volume("shop_rows", use="member")))


@pytest.mark.slow
def test_refused_backup_of_a_declared_group_gives_the_recipes_reason(groups):
    groups.run(group({"skep.database": "postgres"}, image="postgres"))

    with pytest.raises(Conflict, match="since it mounts no volume at /var/lib/postgresql/data"):
        groups.take_backup(build_anonymous_volume_name("shop_db", 1, "/var/lib/data"))
