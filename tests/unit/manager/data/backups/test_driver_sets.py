"""A service's volumes are backed up and kept as one set."""

import pytest
from msgspec.structs import replace

from manager.data.core.snapshot_sets import map_sets
from manager.services.core.backup_settings import list_backup_settings
from manager.state.objects.restore import RestorePoint
from skep.api.anonymous_volumes import build_anonymous_volume_name
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.data.volume_steps import BackUpVolume, BackUpVolumes
from skep.api.types.deploys.stacks import DeployState
from tests.stateful.disk import IMAGE_WITH_VOLUME
from tests.unit.manager.data.backups.world import backup, volume
from tests.unit.manager.orchestrator.claims.world import app, get_homes
from tests.unit.manager.stacks.harness import stack

PG, WAL = volume("pg"), volume("wal", "/wal")
DUMP = {"dump": "pg_dump", "load": "psql"}


def deploy(shop, wal=WAL, image="v1", **labels):
    return shop.deploy(stack(app("db", PG, wal, image=image, labels=backup(**labels))))


def count_stops(shop):
    return len(shop.view.tasks.by(service=shop.get("db").id)) - 1


def fail_backups_of(shop, name):
    def on_step(step):
        shop.restic.errors[BackUpVolume] = "failed" if getattr(step, "Volume", "") == name else ""

    shop.restic.on_step = on_step


def list_sets(shop):
    return [(snapshot.SetID, snapshot.Volume) for snapshot in shop.restic.snapshots]


@pytest.mark.slow_cases
@pytest.mark.parametrize("after_s", [2, 4, 5, 6, 7, 8])
def test_set_has_one_stop_even_if_the_leader_changes(shop, after_s):
    deploy(shop, stop="true")
    shop.restic.response_s = 0.5
    statuses = shop.start_backups("pg", "wal")
    shop.wait(after_s)

    shop.replace_leader(1, from_snapshot=True)
    [operation] = shop.finish(statuses)

    assert (list_sets(shop), count_stops(shop)) == (
        [(operation.id, "pg"), (operation.id, "wal")],
        1,
    )


def test_schedule_stops_the_service_once(shop):
    deploy(shop, stop="true", schedule="@daily")

    shop.skip_days(1)

    assert (len(list_sets(shop)), count_stops(shop)) == (2, 1)


@pytest.mark.parametrize("failing", ["none", "wal"])
def test_deploy_waits_for_one_whole_set(shop, failing):
    deploy(shop, on_deploy="true")
    fail_backups_of(shop, failing)

    state = deploy(shop, image="v2", on_deploy="true")

    assert (state is DeployState.DEPLOYED) == (failing == "none")
    assert [o.volumes for o in shop.view.volume_operations if o.backup] == [["pg", "wal"]]


def test_incomplete_set_counts_for_no_volume_and_displaces_no_whole_set(shop):
    deploy(shop, keep="1")
    whole = shop.back_up("pg")
    fail_backups_of(shop, "wal")
    _, partial = shop.back_up("pg"), shop.back_up("pg")

    shop.check(Prune=True)

    assert (shop.record("pg").last_good.set_id, shop.record("pg").failure.count) == (whole.id, 2)
    assert list_sets(shop) == [(whole.id, "pg"), (whole.id, "wal"), (partial.id, "pg")]


def test_set_is_kept_if_one_member_is(shop):
    deploy(shop, volume("wal", "/wal", keep="2"), keep="1")
    ids = [shop.back_up("pg").id for _ in range(3)]

    shop.check(Prune=True)

    assert list_sets(shop) == [(id_, name) for id_ in ids[1:] for name in ("pg", "wal")]


def test_restored_set_is_kept_until_the_next_backup(shop):
    deploy(shop, keep="1")
    first, last = (shop.back_up("pg").backup.result.snapshot_id for _ in range(2))
    points = {"pg": RestorePoint(snapshot_id=first, outdated_id=last)}
    claim = replace(shop.view.claims.find(source="pg"), restores=points)
    shop.call(shop.env.store.update(lambda tx: tx.claims.update(claim)))

    shop.check(Prune=True)
    assert len(list_sets(shop)) == 4
    shop.back_up("pg")
    shop.check(Prune=True)
    assert len(list_sets(shop)) == 2


def test_volume_with_another_schedule_is_apart_and_gets_a_warning(shop):
    spec = stack(app("db", volume("pg", stop="true"), volume("wal", "/wal", schedule="@hourly")))
    assert "wal: it is not backed up together with pg" in str(shop.plan(spec))
    shop.deploy(spec)

    assert (shop.back_up("wal").volumes, count_stops(shop)) == (["wal"], 0)


def test_reader_does_not_tie_two_services(shop):
    reader = app("reader", replace(PG, ReadOnly=True), replace(WAL, ReadOnly=True))
    shop.deploy(stack(app("db", PG), app("other", WAL), reader))

    assert shop.back_up("pg").volumes == ["pg"]


def test_dump_runs_before_the_stop_for_another_volume(shop):
    shop.deploy(stack(app("db", volume("pg", **DUMP), volume("wal", "/wal", stop="true"))))

    shop.back_up("wal")

    steps = [step for step in shop.restic.list_steps(BackUpVolume) if not step.IsWarmUp]
    assert [(step.Dump, step.IsStopped) for step in steps] == [("pg_dump", False), ("", True)]


@pytest.mark.parametrize("labels", [DUMP, DUMP | {"schedule": "@daily"}])
@pytest.mark.parametrize("is_on_volume", [False, True])
def test_volume_of_the_image_is_copied_beside_a_dump(shop, labels, is_on_volume):
    mount, own = (volume("pg", **labels), {}) if is_on_volume else (PG, backup(**labels))
    spec = stack(app("db", mount, image=IMAGE_WITH_VOLUME, labels=own))
    shop.deploy(spec)

    assert shop.back_up("pg").notes == []
    name = build_anonymous_volume_name("shop_db", 1, "/var/lib/data")
    assert [(s.Volume, s.IsDump) for s in shop.restic.snapshots] == [("pg", True), (name, False)]
    assert "may be unusable" not in str(shop.plan(spec))


@pytest.mark.parametrize(
    ("stop", "expected"), [("true", [["pg", "wal"]]), ("false", [["pg"], ["wal"]])]
)
def test_older_level_has_sets_only_for_a_stop(shop, stop, expected):
    deploy(shop, stop=stop)
    shop.set_level(CompatibilityLevel.V0_4)

    assert [status.Volumes for status in shop.start_backups("pg", "wal")] == expected


def test_older_level_backs_up_only_the_named_volume(shop):
    deploy(shop, stop="true")
    shop.set_level(CompatibilityLevel.V0_4)

    assert shop.back_up("pg").volumes == ["pg"]


@pytest.mark.parametrize("is_on_volume", [False, True])
def test_older_level_schedules_no_volume_of_the_image_beside_a_dump(shop, is_on_volume):
    labels = DUMP | {"schedule": "@daily"}
    mount, own = (volume("pg", **labels), {}) if is_on_volume else (PG, backup(**labels))
    shop.deploy(stack(app("db", mount, image=IMAGE_WITH_VOLUME, labels=own)))
    assert len(list_backup_settings(shop.view)) == 2

    shop.set_level(CompatibilityLevel.V0_4)

    assert [volume.name for volume in list_backup_settings(shop.view)] == ["pg"]


def test_interrupted_set_with_hooks_is_repeated_as_a_whole(shop):
    deploy(shop, before="lock", after="unlock")
    statuses = shop.start_backups("pg")
    shop.wait(2.5)

    shop.replace_leader(1, from_snapshot=True)
    shop.finish(statuses)

    assert [len(step.Steps) for step in shop.restic.list_steps(BackUpVolumes)] == [2, 2]
    assert [s.missing for s in map_sets(shop.restic.snapshots).values()] == [("wal",), (), ()]


def test_older_node_gets_a_step_for_each_volume_and_a_warning(shop):
    deploy(shop, before="lock", after="unlock")
    shop.agents[get_homes(shop)["pg"]].wire_version = 3
    shop.replace_leader(1, from_snapshot=True)
    shop.wait(5)

    assert "runs a release before 0.5.0" in shop.back_up("pg").notes[0]
    assert (len(list_sets(shop)), shop.restic.list_steps(BackUpVolumes)) == (2, [])
