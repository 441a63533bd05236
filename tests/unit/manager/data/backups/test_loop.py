"""Schedules of backups, prunes and checks."""

from itertools import pairwise

import pytest
from msgspec.structs import replace

from manager.data.operations.core.machine import request_cancellation
from manager.data.repositories.core.records import forget_writer_id
from manager.services.remove import remove_service
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Conflict
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.types.data.volume_steps import BackUpVolume, CheckRepository, ForgetSnapshots
from skep.api.types.distribution.image_settings import ImageSettings
from skep.process.times import MINUTE_NS, from_api_time
from tests.unit.manager.data.backups.world import MINUTELY, S3, backup, volume
from tests.unit.manager.orchestrator.claims.world import app, list_running_nodes, report_volumes
from tests.unit.manager.stacks.harness import stack


def wait_for_minute(shop):
    """Wait until five seconds after the next full minute."""
    shop.wait((MINUTE_NS - shop.clock.now_ns() % MINUTE_NS) / 1e9 + 5)


def test_volume_is_backed_up_at_each_scheduled_time(shop):
    shop.deploy(stack(app("db", volume("pg", schedule=MINUTELY))))
    wait_for_minute(shop)
    shop.restic.by_address[S3].snapshots.clear()

    for _ in range(3):
        wait_for_minute(shop)

    assert [snapshot.Time[17:19] for snapshot in shop.restic.snapshots] == ["00", "00", "00"]


def test_scheduled_backup_follows_the_image_that_a_task_reports_later(shop):
    rows = volume("rows", schedule=MINUTELY)
    shop.deploy(stack(app("db", rows, labels={"skep.database": "redis"})))
    wait_for_minute(shop)

    def report(tx):
        image = ImageSettings(Entrypoint=("/wrapper.sh",))
        for task in [*tx.tasks]:
            tx.tasks.update(replace(task, status=replace(task.status, Image=image)))

    before = shop.restic.list_steps(BackUpVolume)[-1]
    shop.call(shop.env.store.update(report))
    wait_for_minute(shop)

    after = shop.restic.list_steps(BackUpVolume)[-1]
    assert (bool(before.Dump), bool(after.Dump)) == (True, False)


def test_missed_times_are_made_up_once(shop):
    shop.deploy(stack(app("db", volume("pg", schedule="@daily"))))
    shop.label_swarm(check="off")

    shop.skip_days(5)
    shop.replace_leader(1, from_snapshot=False)
    shop.wait(90)

    assert len(shop.restic.snapshots) == 1


def test_failed_backup_is_retried_with_growing_delays_until_it_works(shop):
    shop.deploy(stack(app("db", volume("pg", schedule="@yearly"))))
    shop.restic.errors[BackUpVolume] = "access denied"
    shop.skip_days(366)
    shop.wait(200)
    assert shop.record("pg").failure.count == 3

    shop.restic.errors.clear()
    shop.wait(240)

    times_ns = [from_api_time(step.Time) for step in shop.restic.list_steps(BackUpVolume)]
    assert [(b - a) // MINUTE_NS for a, b in pairwise(times_ns)] == [1, 2, 4]
    assert shop.record("pg").failure is None


def test_cancelled_backup_waits_for_the_next_scheduled_time(shop):
    shop.deploy(stack(app("db", volume("pg", schedule="@yearly"))))
    shop.restic.step_s = 1000
    shop.skip_days(366)

    [running] = shop.view.volume_operations
    shop.call(
        shop.env.store.update(
            lambda tx: tx.volume_operations.update(request_cancellation(tx, running))
        )
    )
    shop.wait(180)

    assert [operation.phase for operation in shop.view.volume_operations] == [Phase.FAILED]


def test_scheduled_volume_without_a_single_node_gets_a_failure(shop):
    labels = backup(schedule=MINUTELY) | {"skep.stateful": "false"}
    shop.deploy(stack(app("web", volume("files"), count=3, labels=labels)))
    for node_id in list_running_nodes(shop, "web"):
        report_volumes(shop, node_id)

    wait_for_minute(shop)

    assert "each have their own volume files" in shop.record("files").failure.message


def test_removed_service_ends_the_schedule_and_keeps_the_last_backup(shop):
    shop.deploy(stack(app("db", volume("pg", schedule=MINUTELY))))
    wait_for_minute(shop)
    snapshots = shop.restic.snapshots

    shop.call(remove_service(shop.env, "shop_db"))
    wait_for_minute(shop)

    assert shop.restic.snapshots == snapshots
    assert shop.record("pg").schedule == ""
    assert shop.record("pg").last_good.snapshot_id == snapshots[-1].ID


def test_scheduled_backups_of_one_node_take_turns(shop):
    volumes = [volume(f"v{number}", schedule="@daily") for number in range(5)]
    shop.deploy(stack(*(app(mount.Source, mount, on="==host-w1") for mount in volumes)))

    shop.skip_days(1)

    assert len(shop.restic.snapshots) == 5
    assert shop.restic.most_backups_on_a_node == 2


def test_repository_is_pruned_a_day_after_a_backup(shop):
    shop.deploy(stack(app("db", volume("pg", keep="2"))))
    ids = [shop.back_up("pg").backup.result.snapshot_id for _ in range(4)]

    shop.skip_days(1)
    shop.skip_days(1)

    assert [snapshot.ID for snapshot in shop.restic.snapshots] == ids[2:]
    assert [step.Prune for step in shop.restic.list_steps(ForgetSnapshots)] == [True]


def prune_on_older_nodes(shop):
    shop.deploy(stack(app("db", volume("pg", keep="1"))))
    shop.back_up("pg")
    shop.back_up("pg")
    for agent in shop.agents.values():
        agent.wire_version = 3
        agent.connect(shop.leader)
    shop.wait(1)

    shop.check(Prune=True)


def test_node_of_an_older_release_deletes_no_snapshot(shop):
    prune_on_older_nodes(shop)

    assert len(shop.restic.snapshots) == 2
    assert any("before 0.5.0, which may delete" in o.message for o in shop.view.volume_operations)


def test_node_of_an_older_release_prunes_at_its_own_level(shop):
    shop.set_level(CompatibilityLevel.V0_4)

    prune_on_older_nodes(shop)

    assert len(shop.restic.snapshots) == 1


def test_snapshots_of_a_removed_service_do_not_expire_by_the_default(shop):
    shop.label_swarm(keep="1")
    shop.deploy(stack(app("db", volume("pg", keep="all"))))
    shop.back_up("pg")
    shop.back_up("pg")
    shop.call(remove_service(shop.env, "shop_db"))

    shop.check(Prune=True)

    assert len(shop.restic.snapshots) == 2


def test_prune_spares_the_snapshots_of_the_original_cluster_and_of_another_owner(shop):
    shop.deploy(stack(app("db", volume("pg", keep="1"))))
    shop.back_up("pg")
    shop.back_up("pg")
    shop.call(shop.env.store.update(forget_writer_id))
    shop.back_up("pg")
    snapshots = shop.restic.by_address[S3].snapshots
    snapshots.append(replace(snapshots[-1], ID="f" * 64, Owner="blog"))
    shop.back_up("pg")
    expected = [snapshots[index] for index in (0, 1, 3, 4)]

    shop.check(Prune=True)

    assert shop.restic.snapshots == expected


def test_weekly_checks_read_each_part_in_turn(shop):
    shop.deploy(stack(app("db", volume("pg"))))
    shop.back_up("pg")

    for _ in range(5):
        shop.skip_days(7)

    checks = shop.restic.list_steps(CheckRepository)
    assert [(step.Part, step.Parts) for step in checks] == [(1, 4), (2, 4), (3, 4), (4, 4), (1, 4)]


def test_damaged_repository_is_not_pruned_and_its_part_is_read_again(shop):
    shop.deploy(stack(app("db", volume("pg", keep="1"))))
    shop.back_up("pg")
    shop.restic.errors[CheckRepository] = "a pack is damaged"
    shop.check()

    shop.skip_days(8)

    assert shop.repository().check.failure.message.endswith("a pack is damaged")
    assert {step.Part for step in shop.restic.list_steps(CheckRepository)} == {1}
    assert shop.restic.list_steps(ForgetSnapshots) == []


def test_check_and_backups_wait_for_each_other(shop):
    shop.deploy(stack(app("db", volume("pg")), app("web", volume("logs"))))
    shop.back_up("pg")
    shop.restic.steps.clear()

    shop.finish([*shop.start_backups("pg"), *shop.start_check(), *shop.start_backups("logs")])

    kinds = [type(step) for _, step in shop.restic.steps]
    assert kinds == [BackUpVolume, CheckRepository, BackUpVolume]


def test_second_check_of_a_repository_is_refused(shop):
    shop.start_check(Repository="backups")

    with pytest.raises(Conflict, match="the check of backups is in progress"):
        shop.start_check(Repository="backups")


def test_check_creates_no_repository(shop):
    assert shop.check(Repository="backups").phase is Phase.FAILED
    assert shop.restic.by_address == {}
