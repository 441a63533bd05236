"""A restore takes the backup that was made last, even if a wrong clock has dated a snapshot."""

import pytest

from manager.data.backups.core.records import record_failure
from manager.data.backups.core.upkeep import list_expired_ids
from manager.state.objects.volume_operation import BackupParameters, VolumeOperation
from manager.state.queries.downtimes import record_downtime
from skep.api.types.data.volume_operations import VolumeOperationKind, VolumeOperationPhase
from skep.process.times import DAY_NS, from_api_time
from tests.unit.manager.data.restores.copies import choose, record
from tests.unit.manager.orchestrator.claims.world import app, volume


def back_up_out_of_order(world, text="backup"):
    """Return a snapshot whose wrong date has passed, and the backup that was made after it."""
    record(world, postdated := world.back_up("shop_pg", age_h=1))
    record(world, last := world.back_up("shop_pg", text, age_h=5))
    return postdated, last


def recover(world, home):
    world.lose(home)
    return [v.Snapshot.ID for v in world.recover(home).Groups[0].Volumes]


def test_last_backup_is_taken_after_the_date_of_a_postdated_snapshot(world):
    home = world.run(app("db", volume("shop_pg")))
    postdated, last = back_up_out_of_order(world)

    warning = (
        f"the snapshot {postdated.ID[:8]} has a later date than the last backup, and was skipped"
    )
    assert choose(world) == (last.ID, [warning])
    assert choose(world, Snapshot=postdated.ID) == (postdated.ID, [])
    assert recover(world, home) == [last.ID]


def test_recovery_does_not_undo_a_restore_with_a_postdated_snapshot(world):
    home = world.run(app("db", volume("shop_pg")))
    chosen = world.back_up("shop_pg", age_h=9)
    record(world, world.back_up("shop_pg", age_h=-72))
    record(world, world.back_up("shop_pg"))
    world.restore("shop_pg", Replace=True, Snapshot=chosen.ID)

    assert recover(world, home) == [chosen.ID]


def test_empty_last_backup_does_not_hide_the_snapshots_with_later_dates(world):
    world.back_up("shop_pg", age_h=9)
    postdated, last = back_up_out_of_order(world, text="")

    chosen_id, [warning] = choose(world)

    assert chosen_id == postdated.ID
    assert warning.startswith(f"the newer snapshot {last.ID[:8]} of shop_pg is empty")


@pytest.mark.parametrize("has_failed", [True, False])
def test_doubt_is_named_if_a_time_or_a_failed_backup_favours_the_later_date(world, has_failed):
    postdated, last = back_up_out_of_order(world)
    if has_failed:  # that backup may have written the snapshot
        world.call(world.env.store.update(lambda tx: record_failure(tx, "shop_pg", "shop", "lost")))

    assert choose(world, At="" if has_failed else postdated.Time) == (
        postdated.ID,
        [
            f"the snapshot {postdated.ID[:8]} has a later date than the last good backup, but is "
            f"older if a clock was wrong: `skep volume restore shop_pg --snapshot {last.ID[:8]}` "
            "restores that backup"
        ],
    )


def test_restored_cluster_takes_the_later_snapshots_of_its_original(world):
    record(world, world.back_up("shop_pg", age_h=5, WriterID="original"))
    later = world.back_up("shop_pg", WriterID="original")

    assert choose(world) == (later.ID, [])


@pytest.mark.parametrize("age_h", [1, -72])
def test_restored_cluster_takes_the_last_snapshot_by_its_sequence(world, age_h):
    home = world.run(app("db", volume("shop_pg")))
    record(world, world.back_up("shop_pg", age_h=9, WriterID="original", Sequence=1))
    postdated = world.back_up("shop_pg", age_h=age_h, WriterID="original", Sequence=2)
    last = world.back_up("shop_pg", age_h=12, WriterID="original", Sequence=3)

    chosen_id, [warning] = choose(world)

    assert chosen_id == last.ID
    assert warning.startswith(f"the snapshot {postdated.ID[:8]} ")
    assert recover(world, home) == [last.ID]


def test_time_selects_by_date_despite_the_sequence(world):
    postdated = world.back_up("shop_pg", WriterID="original", Sequence=1)
    world.back_up("shop_pg", age_h=5, WriterID="original", Sequence=2)

    assert choose(world, At=postdated.Time)[0] == postdated.ID


@pytest.mark.parametrize("writer", ["original", "writer"])
def test_higher_sequence_from_before_a_lost_state_does_not_hide_a_newer_backup(world, writer):
    world.back_up("shop_pg", age_h=5, WriterID=writer, Sequence=9)
    record(world, last := world.back_up("shop_pg", Sequence=1))

    assert choose(world) == (last.ID, [])


@pytest.mark.parametrize("has_written", [True, False])
def test_failed_backup_accounts_only_for_the_snapshot_of_its_own_time(world, has_written):
    later, last = back_up_out_of_order(world)
    if has_written:
        later = world.back_up("shop_pg", age_h=0)
    parameters = BackupParameters(time_ns=from_api_time(later.Time) if has_written else 0)
    operation = VolumeOperation(
        id="failed",
        kind=VolumeOperationKind.BACKUP,
        phase=VolumeOperationPhase.FAILED,
        volumes=["shop_pg"],
        owner="shop",
        sequence=1,
        backup=parameters,
    )

    def fail(tx):
        tx.volume_operations.create(operation)
        record_failure(tx, "shop_pg", "shop", "the node is down")

    world.call(world.env.store.update(fail))

    assert choose(world)[0] == (later.ID if has_written else last.ID)


def test_backup_that_a_stale_record_lacks_is_still_taken(world):
    record(world, world.back_up("shop_pg", age_h=5))
    later = world.back_up("shop_pg")  # as after --force-new-cluster on a manager that had lagged

    assert choose(world)[0] == later.ID


def test_last_backup_outlasts_a_prune_after_the_date_of_a_postdated_snapshot(world):
    world.run(app("db", volume("shop_pg"), labels={"skep.backup.keep": "1"}))
    old = world.back_up("shop_pg", age_h=9)
    back_up_out_of_order(world)

    assert list_expired_ids(world.view, "backups", world.nodes.snapshots) == [old.ID]


def test_first_backup_after_a_year_off_expires_only_what_a_day_would(world):
    world.run(app("db", volume("shop_pg"), labels={"skep.backup.keep": "30d"}))
    oldest, *_ = (world.back_up("shop_pg", age_h=24 * days) for days in (400, 390, 366))
    world.call(world.env.store.update(lambda tx: record_downtime(tx, 365 * DAY_NS)))

    record(world, world.back_up("shop_pg", age_h=0))

    assert list_expired_ids(world.view, "backups", world.nodes.snapshots) == [oldest.ID]
