"""The recovery of a replication group's members."""

from __future__ import annotations

import pytest

from manager.orchestrator.claims.core.mounts import rewrite_claimed_mounts
from manager.state.queries.replication import list_members
from manager.state.queries.volume_ids import (
    find_backup_record,
    is_backup_outdated,
)
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.types.data.volume_steps import FetchSnapshot
from tests.unit.manager.data.groups import (
    ROWS,
    groups_fixture,  # noqa: F401 - a fixture
)
from tests.unit.manager.orchestrator.claims.world import app, release_claims, volume
from tests.unit.manager.stacks.harness import stack


def lose(groups, *slots):
    """Lose members, and add as many nodes. Return the first one's node."""
    for slot in slots:
        groups.add_node()
        groups.cut_off(groups.home(slot), loses_power=True)
    groups.wait(30 if len(slots) == 1 else 150)
    return groups.home(slots[0])


@pytest.mark.slow_cases
@pytest.mark.parametrize("slot", [1, 2])
def test_member_clones_into_empty_volumes_and_its_backups_stay_valid(groups, slot):
    lost = lose(groups, slot)
    groups.write("newest")

    [plan] = groups.recover(lost).Groups
    groups.reconnect(lost)
    groups.wait(10)

    assert groups.finish(plan).phase is Phase.COMPLETED
    assert (groups.home(slot), groups.rows) == ("w4", ["newest"] * 3)
    assert FetchSnapshot not in groups.nodes.taken
    assert groups.read(lost) == {f"{ROWS[slot]}.lost": "new", f"shop_state-{slot}.lost": "member"}
    assert not is_backup_outdated(groups.view, find_backup_record(groups.view, "shop_rows", "shop"))


def test_recovery_lasts_until_the_member_is_synced_also_under_a_new_leader(groups):
    lost, groups.stuck = lose(groups, 2), {2}
    groups.nodes.step_s = 1
    [plan] = groups.start_recovery(lost).Groups
    groups.replace_leader()
    groups.wait(40)

    operation = groups.view.volume_operations.require(plan.OperationID)
    assert operation.message == "waits until shop_db.2 is synced"
    assert [again.OperationID for again in groups.start_recovery(lost).Groups] == [operation.id]
    groups.stuck = set()
    assert groups.finish(plan).phase is Phase.COMPLETED


def test_without_a_free_node_the_member_keeps_its_home(groups):
    groups.lose(lost := groups.home(2))

    [plan] = groups.recover(lost).Groups

    assert "no node is free for shop_db.2" in plan.Problems[0]
    assert "The group goes on" in plan.Problems[0]
    assert (plan.Services, groups.home(2)) == ([], lost)


def test_node_that_returns_before_the_switch_keeps_its_member(groups):
    lost, groups.nodes.step_s = lose(groups, 2), 2
    [plan] = groups.start_recovery(lost).Groups

    groups.reconnect(lost)

    assert "has come back" in groups.finish(plan).message
    assert (groups.home(2), groups.read("w4")) == (lost, {})


def test_loss_of_two_members_needs_a_rebuild(groups):
    lost = lose(groups, 1, 2)

    [plan] = groups.recover(lost, UseCopies=False, Force=True, Without=["shop_rows"]).Groups

    assert "has only 1 of its 3 members left" in plan.Problems[0]
    assert "shop_db.3, which may lack acknowledged writes" in plan.Problems[0]
    assert (plan.Services, groups.home(1)) == (["shop_db"], lost)


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("slots", "use_copies", "text"),
    [((1, 2), None, "new"), ((2, 3), False, "old"), ((3, 2, 1), None, "old")],
)
def test_rebuild_forms_a_new_group_and_says_what_is_lost(groups, slots, use_copies, text):
    lost = lose(groups, *slots)

    [plan] = groups.recover(lost, Rebuild=["shop_db"], UseCopies=use_copies).Groups

    assert plan.Problems == []
    assert (groups.finish(plan).phase, groups.rows) == (Phase.COMPLETED, [text] * 3)
    assert plan.Warnings[0].endswith("are lost")
    for member in list_members(groups.view, groups.get("db")):
        assert "SKEP_GROUP_HAS_DATA=1" in rewrite_claimed_mounts(member.task).ContainerSpec.Env
    assert len({*map(groups.home, ROWS)}) == 3


def test_rebuild_refuses_a_survivor_that_has_not_finished_its_clone(groups):
    groups.stuck = {3}
    groups.start_recovery(Member="shop_db.3")
    lost = lose(groups, 1, 2)

    [plan] = groups.recover(lost, Rebuild=["shop_db"]).Groups

    assert "shop_db.3 is not known to have a whole copy" in plan.Problems[0]


def test_group_that_has_its_data_is_not_rebuilt(groups):
    groups.recover(lose(groups, 1), Rebuild=["shop_db"], UseCopies=False)

    assert groups.rows == ["new"] * 3


def test_member_that_the_group_needs_is_not_emptied(groups):
    groups.stuck = {3}
    groups.wait(1)

    for slot in (1, 2):
        with pytest.raises(Conflict, match="keeps its data"):
            groups.start_recovery(Member=f"shop_db.{slot}")


def test_member_gets_no_snapshot_while_its_group_goes_back_to_one_server(groups):
    groups.primary, groups.stuck = 2, {1}
    groups.wait(1)
    groups.start(stack(app("db", volume("shop_rows"))))
    groups.wait(5)

    [plan] = groups.recover(lose(groups, 1)).Groups

    assert "first deploy shop_db as a group again" in plan.Problems[0]
    with pytest.raises(Conflict, match="as a group again"):
        release_claims(groups, "shop_db.1")


def test_bad_names_and_members_of_other_scopes_are_refused(groups):
    lost = lose(groups, 2)

    with pytest.raises(NotFound, match="not a replication group"):
        groups.start_recovery(lost, Rebuild=["shop_web"])
    with pytest.raises(InvalidArgument, match="neither a node"):
        groups.start_recovery(lost, Member="shop_db.3")
    with pytest.raises(NotFound, match="not a member"):
        groups.start_recovery(user="bob", Member="shop_db.3")
    assert groups.start_recovery(lost, user="bob").Groups == []
    groups.recover(lost, user="alice")
    assert groups.home(2) == "w4"
