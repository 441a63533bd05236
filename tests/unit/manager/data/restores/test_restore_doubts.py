"""Restores and recoveries beside a last backup that has shrunk, or on which the service fails."""

import pytest

from manager.data.backups.core.records import record_success
from manager.data.listing.core.rows import group_volumes, render_rows
from manager.data.status.core.metrics import build_backup_gauges
from manager.data.status.core.problems import list_problems
from manager.orchestrator.claims.operations import release_claim
from manager.state.objects.backup import GoodBackup
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Conflict
from skep.process.times import from_api_time
from tests.unit.manager.data.restores.copies import keep_copy
from tests.unit.manager.data.restores.world import find_other
from tests.unit.manager.orchestrator.claims.world import app, get_homes, list_running_nodes, volume


def back_up(world, text, age_h=1):
    snapshot = world.back_up("shop_pg", text, age_h)
    good = GoodBackup(
        time_ns=from_api_time(snapshot.Time),
        snapshot_id=snapshot.ID,
        repository="backups",
        size_bytes=snapshot.SizeBytes,
    )
    world.call(world.env.store.update(lambda tx: record_success(tx, "shop_pg", "shop", good)))
    return snapshot


def list_advice(world):
    return [(f.Reason, f.Command) for f in list_problems(world.view, world.env.store.now_ns())]


def test_shrunken_backup_is_neither_restored_unasked_nor_missed_after_a_restore(world):
    home = world.run(app("db", volume("shop_pg")))
    full, _ = back_up(world, "row" * 100_000, age_h=2), back_up(world, "blank")

    with pytest.raises(Conflict, match=f"smaller than the earlier snapshot {full.ID[:8]}"):
        world.restore("shop_pg", Replace=True)
    world.restore("shop_pg", Replace=True, Snapshot=full.ID)

    assert list_advice(world) == [("backup-shrunk", "skep volume backup shop_pg")]
    world.lose(home)
    (plan,) = world.recover(home).Groups
    assert (plan.Volumes[0].Snapshot.ID, plan.Warnings) == (full.ID, [])


def test_last_backup_whose_restore_was_rolled_back_is_a_finding(world):
    home = world.run(app("db", volume("shop_pg")))
    world.agents[home]._crashes = lambda _: world.nodes.data.get((home, "shop_pg")) == "damaged"
    back_up(world, "damaged")

    world.restore("shop_pg", Replace=True)

    assert list_advice(world) == [("trial-failed", "skep volume trial shop_pg")]


def test_recovery_takes_a_shrunken_backup_only_on_request(world):
    home = world.run(app("db", volume("shop_pg")))
    back_up(world, "row" * 100_000, age_h=2)
    back_up(world, "blank")
    world.lose(home)

    (refused,) = world.recover(home).Groups
    world.recover(home, UseCopies=False)

    assert "--replace --snapshot ID" in refused.Problems[0]
    assert world.read(get_homes(world)["shop_pg"]) == {"shop_pg": "blank"}


def test_choice_between_a_copy_and_a_backup_says_that_the_backup_has_shrunk(world):
    home = world.run(app("db", volume("shop_pg")))
    _, blank = back_up(world, "row" * 100_000, age_h=2), back_up(world, "blank")
    keep_copy(world, find_other(home), "shop_pg")
    world.lose(home)

    (refused,) = world.recover(home).Groups

    assert f"although the snapshot {blank.ID[:8]} of shop_pg is much smaller" in refused.Problems[0]


def test_earlier_snapshot_can_replace_the_recovery_from_a_shrunken_one(world):
    home = world.run(app("db", volume("shop_pg")))
    full, _ = back_up(world, "row" * 100_000, age_h=2), back_up(world, "blank")
    world.lose(home)

    world.restore("shop_pg", Replace=True, Snapshot=full.ID)

    assert len(world.read(list_running_nodes(world, "db")[0])["shop_pg"]) == full.SizeBytes


@pytest.fixture
def new_home(world):
    """Give up a lost volume, and return the node on which its database starts empty."""
    home = world.run(app("db", volume("shop_pg")))
    back_up(world, "given up", age_h=2)
    world.lose(home)
    world.call(release_claim(world.env_of("alice"), "shop_pg"))
    world.wait(30)
    world.report_all()
    return get_homes(world)["shop_pg"]


def has_backup(world):
    (row,) = render_rows(world.view, group_volumes(world.view, {}), world.env.store.now_ns())
    return bool(row.LastBackup)


def test_backup_of_released_data_does_not_count_for_the_new_volume(world, new_home):
    world.lose(new_home)

    (plan,) = world.recover(new_home).Groups

    assert not has_backup(world)
    assert "deleted or released since its last backup" in plan.Problems[0]


def test_gauges_do_not_count_the_backup_of_released_data(world, new_home):
    last_success, last_size, *_ = build_backup_gauges(world.view, world.env.store.now_ns())

    assert (last_success.values, last_size.values) == ([(("volume", "shop_pg"), 0)], [])


@pytest.mark.slow_cases
@pytest.mark.parametrize("text", ["given up", "new"])
def test_released_volume_has_a_backup_again_after_a_restore_or_a_backup(world, new_home, text):
    if text == "new":
        back_up(world, text)
    else:
        world.restore("shop_pg", Replace=True)
    assert has_backup(world)

    world.lose(new_home)
    world.recover(new_home)

    assert world.read(get_homes(world)["shop_pg"]) == {"shop_pg": text}


def test_older_level_recovers_the_backup_of_released_data_with_a_warning(world, new_home):
    world.set_level(CompatibilityLevel.V0_4)
    world.lose(new_home)

    (plan,) = world.recover(new_home).Groups
    world.finish(plan)

    assert "deleted or released since its last backup" in plan.Warnings[0]
    assert world.read(get_homes(world)["shop_pg"])["shop_pg"] == "given up"
