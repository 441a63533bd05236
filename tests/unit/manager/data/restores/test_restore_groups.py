"""A restore replaces the data of a whole replication group, or of none of it."""

from __future__ import annotations

from contextlib import closing

import pytest

from manager.data.operations.queries import render_operation
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Conflict
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.types.data.volume_steps import InstallVolume
from tests.stateful.specs import with_container
from tests.unit.manager.data.groups import (
    DAMAGED,
    Groups,
    group,
    groups_fixture,  # noqa: F401 - a fixture
)
from tests.unit.manager.orchestrator.claims.world import app, get_homes, list_running_nodes
from tests.unit.manager.stacks.harness import stack


def wait_for_install(groups):
    groups.nodes.step_s = 1
    plan = groups.start_restore("shop_rows", Replace=True)
    for _ in range(200):
        if groups.nodes.taken.count(InstallVolume) == 3:
            return plan
        groups.wait(0.5)
    raise AssertionError(groups.nodes.taken)


def test_restore_replaces_all_members_and_its_copies_undo_it(groups):
    groups.primary, homes = 3, get_homes(groups)

    restore = groups.restore("shop_rows", Replace=True)
    assert (restore.phase, groups.rows, get_homes(groups)) == (Phase.COMPLETED, ["old"] * 3, homes)

    undo = groups.restore("shop_rows", Replace=True, Copy=f"shop_rows.replaced-{restore.id[:8]}")
    assert (undo.phase, groups.rows) == (Phase.COMPLETED, ["new"] * 3)
    assert all(restored.copy for restored in undo.restore.volumes)


def test_copy_of_one_member_seeds_the_group(groups):
    [clone] = groups.recover(Member="shop_db.3").Groups
    groups.write("newest")

    groups.restore(
        "shop_rows-3", Replace=True, Copy=f"shop_rows-3.replaced-{clone.OperationID[:8]}"
    )

    assert (groups.primary, groups.rows) == (3, ["new"] * 3)


def test_restore_from_another_volume_replaces_the_group(groups):
    groups.back_up("blog_rows", "other")

    groups.restore("blog_rows", As="shop_rows", Replace=True)

    assert groups.rows == ["other"] * 3


def test_restore_under_another_name_leaves_the_group_running(groups):
    tasks = groups.list_task_ids("db")

    restore = groups.restore("shop_rows", As="staging_rows")

    assert groups.read(restore.target_node_id)["staging_rows"] == "old"
    assert (groups.rows, groups.list_task_ids("db")) == (["new"] * 3, tasks)


@pytest.mark.slow
def test_group_without_a_primary_on_the_restored_data_gets_its_old_data_back(groups):
    groups.back_up("shop_rows", DAMAGED, age_h=0)

    restore = groups.restore("shop_rows", Replace=True)

    assert (restore.phase, groups.rows) == (Phase.FAILED, ["new"] * 3)
    assert "shop_db has no primary yet; the old data is back" in restore.message
    assert groups.read(groups.home(1))["shop_rows.failed"] == DAMAGED
    assert [note.partition(" as ")[0] for note in restore.notes] == [
        "the group keeps the restored data of shop_rows"
    ]


@pytest.mark.slow_cases
@pytest.mark.parametrize("refused", ["shop_rows", "shop_state-2", "shop_rows-3"])
def test_failed_install_leaves_the_group_as_it_was(groups, refused):
    groups.nodes.refused_install = refused

    restore = groups.restore("shop_rows", Replace=True)

    assert (restore.phase, groups.rows) == (Phase.FAILED, ["new"] * 3)
    assert "disk error; the old data is back" in restore.message


def test_loss_of_a_node_during_the_switch_brings_the_old_group_back(groups):
    plan = wait_for_install(groups)
    groups.nodes.step_s = 30
    groups.lose(groups.home(3))
    groups.nodes.step_s = 0

    assert groups.finish(plan).phase is Phase.FAILED
    assert (groups.rows, len(list_running_nodes(groups, "db")) >= 2) == (["new"] * 3, True)


def test_new_leader_completes_the_switch(groups):
    plan = wait_for_install(groups)

    groups.replace_leader()

    assert (groups.finish(plan).phase, groups.rows) == (Phase.COMPLETED, ["old"] * 3)


def test_group_that_has_had_a_primary_keeps_its_new_writes(groups):
    groups.stuck = {3}
    plan = groups.start_restore("shop_rows", Replace=True)
    groups.wait(15)
    groups.write("acknowledged")

    groups.plan_crashes("v1", 0.1)
    for agent in groups.agents.values():
        agent.kill_all()

    restore = groups.finish(plan)
    assert (restore.phase, restore.rollback_cause) == (Phase.FAILED, "")
    assert groups.rows[:2] == ["acknowledged"] * 2


def test_partial_restores_are_refused(groups):
    for name, fields, error in [
        ("shop_rows", {}, "all members of shop_db: add --replace"),
        ("shop_rows", {"Replace": True, "Only": True}, "need another name"),
        ("shop_rows", {"Replace": True, "As": "shop_rows-2"}, "belongs to the member shop_db.2"),
        ("shop_state-1", {"Replace": True}, "belongs to the member shop_db.1"),
    ]:
        with pytest.raises(Conflict, match=error):
            groups.start_restore(name, **fields)


def test_restore_needs_all_members(groups):
    groups.lose(groups.home(3))

    with pytest.raises(Conflict, match="first use `skep node recover"):
        groups.start_restore("shop_rows", Replace=True)


def test_volume_of_a_removed_group_is_not_restored_alone(groups):
    groups.run(app("web"), Prune=True, Accept=groups.list_stops(stack(app("web")), Prune=True))

    with pytest.raises(Conflict, match="other members would undo the restore"):
        groups.start_restore("shop_rows", Replace=True)


def test_plan_progress_and_result_name_one_volume(groups):
    plan = groups.start_restore("shop_rows", Replace=True)
    restore = groups.finish(plan)

    assert ([volume.Name for volume in plan.Volumes], len(plan.OtherNodes)) == (["shop_rows"], 2)
    assert render_operation(groups.view, restore).Volumes == ["shop_rows"]
    assert restore.notes == [
        f"the group keeps its old copy of shop_rows as shop_rows.replaced-{restore.id[:8]}, until "
        "`skep volume prune`"
    ]


def test_older_level_names_all_volumes(groups):
    groups.set_level(CompatibilityLevel.V0_5)

    plan = groups.start_restore("shop_rows", Replace=True)

    assert (len(plan.Volumes), plan.OtherNodes) == (6, [])
    assert len(render_operation(groups.view, groups.finish(plan)).Volumes) == 6


@pytest.mark.parametrize(("command", "is_warned"), [("skep-member", False), ("own-member", True)])
def test_secret_that_the_members_set_themselves_gets_no_warning(command, is_warned):
    environment = ["SKEP_MEMBER_SECRET_FILE=/run/secrets/shop_key"]
    members = with_container(group(secrets=("shop_key",)), Command=[command], Env=environment)
    with closing(Groups()) as groups:
        groups.back_up("shop_rows")
        groups.deploy(stack(members, key=b"new"))
        groups.report_all()

        plan = groups.start_restore("shop_rows", Replace=True, DryRun=True)

    assert any("older than the secret shop_key" in text for text in plan.Warnings) == is_warned
