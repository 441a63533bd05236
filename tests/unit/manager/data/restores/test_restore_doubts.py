"""Restores and recoveries beside a last backup that has shrunk, or on which the service fails."""

import pytest

from manager.data.backups.core.records import record_success
from manager.data.status.core.problems import list_problems
from manager.state.objects.backup import GoodBackup
from skep.api.errors import Conflict
from skep.process.times import from_api_time
from tests.unit.manager.orchestrator.claims.world import app, volume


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
