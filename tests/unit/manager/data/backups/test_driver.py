"""How a backup reads its volume, and how it treats its repository."""

import pytest
from msgspec.structs import replace

from manager.data.backups.start import reset_repository
from manager.secrets.kinds import SECRET
from manager.secrets.operations import remove_object
from manager.secrets.rotate import rotate_secret_or_config
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import Conflict, InvalidArgument, SkepError
from skep.api.types.data.backups import ResetRequest
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.types.data.volume_steps import BackUpVolume, CheckRepository, OpenRepository
from skep.api.types.secrets import SecretSpec
from tests.stateful.invariants import live_tasks
from tests.unit.manager.data.backups.world import backup, env_file, volume
from tests.unit.manager.orchestrator.claims.world import (
    app,
    get_homes,
    list_running_nodes,
    report_volumes,
)
from tests.unit.manager.stacks.harness import stack

DUMP = {"dump": "pg_dump", "load": "psql"}


def test_volume_without_labels_is_copied_to_the_swarms_repository(shop):
    shop.deploy(stack(app("db", volume("pg"))))

    operation = shop.back_up("pg")

    [snapshot] = shop.restic.snapshots
    assert (snapshot.Volume, snapshot.Owner, snapshot.IsDump) == ("pg", "shop", False)
    assert snapshot.Sequence == operation.sequence > 0
    assert operation.message == f"pg is in snapshot {snapshot.ID[:8]} of backups"
    assert shop.record("pg").last_good.snapshot_id == snapshot.ID


def test_commands_run_in_the_replica_that_has_the_volume(shop):
    labels = backup(before="lock", after="unlock", **DUMP)
    shop.deploy(stack(app("db", volume("pg-{{.Task.Slot}}"), count=2, labels=labels)))

    shop.back_up("pg-2")

    task = next(task for task in live_tasks(shop.view, shop.get("db")) if task.slot == 2)
    node_id, step = shop.restic.steps[-1]
    assert (node_id, step.ContainerID) == (task.node_id, task.status.ContainerStatus.ContainerID)
    assert (step.Before, step.Dump, step.After) == ("lock", "pg_dump", "unlock")


def test_dump_fails_without_a_healthy_task(shop):
    shop.deploy(stack(app("db", volume("pg", **DUMP))))
    shop.agents[get_homes(shop)["pg"]].disk.volumes.clear()
    shop.agents[get_homes(shop)["pg"]].kill_all()
    shop.wait(1)

    operation = shop.back_up("pg")

    assert operation.message.startswith("the backup's commands need a healthy task of shop_db")
    assert shop.record("pg").failure.message == operation.message
    assert shop.restic.snapshots == []


def test_files_of_a_service_without_replicas_are_copied_in_place_of_its_dump(shop):
    shop.deploy(stack(app("db", volume("pg", **DUMP))))
    shop.deploy(stack(app("db", volume("pg", **DUMP), count=0)))
    shop.wait(15)

    operation = shop.back_up("pg")

    [step] = shop.restic.list_steps(BackUpVolume)
    assert (step.Dump, step.IsStopped) == ("", True)
    assert "shop_db is not running" in operation.notes[0]


@pytest.mark.parametrize("error", ["", "the disk is full"])
def test_stop_follows_a_warm_up_and_ends_also_after_a_failure(shop, error):
    shop.deploy(stack(app("db", volume("pg", stop="yes")), app("worker", volume("pg", stop="yes"))))
    seen = []

    def observe(step):
        if isinstance(step, BackUpVolume):
            seen.append(
                (
                    step.IsWarmUp,
                    len(list_running_nodes(shop, "db") + list_running_nodes(shop, "worker")),
                )
            )
            shop.restic.errors[BackUpVolume] = "" if step.IsWarmUp else error

    shop.restic.on_step = observe

    operation = shop.back_up("pg")
    shop.wait(10)

    assert seen == [(True, 2), (False, 0)]
    assert operation.phase is (Phase.FAILED if error else Phase.COMPLETED)
    assert (
        list_running_nodes(shop, "db")
        == list_running_nodes(shop, "worker")
        == [get_homes(shop)["pg"]]
    )


def test_empty_backup_gets_a_note(shop):
    shop.deploy(stack(app("db", volume("pg"))))
    shop.restic.size_bytes = 0

    assert shop.back_up("pg").notes == ["the backup of pg is empty"]


@pytest.mark.parametrize("after_s", [0.5, 1.5, 3.5, 5])
def test_new_leader_neither_loses_nor_doubles_a_backup(shop, after_s):
    shop.deploy(stack(app("db", volume("pg"))))
    shop.restic.response_s = 2
    statuses = shop.start_backups("pg")
    shop.wait(after_s)

    shop.replace_leader(1, from_snapshot=True)
    [operation] = shop.finish(statuses)

    assert operation.phase is Phase.COMPLETED
    assert [s.ID for s in shop.restic.snapshots] == [shop.record("pg").last_good.snapshot_id]


def test_volume_on_several_nodes_is_refused(shop):
    report_volumes(shop, "w1", "cache")
    report_volumes(shop, "w2", "cache")

    with pytest.raises(Conflict, match="each have their own volume cache"):
        shop.start_backups("cache")


def test_one_bad_name_starts_no_backup(shop):
    shop.deploy(stack(app("db", volume("pg"))))

    with pytest.raises(SkepError, match="volume typo not found"):
        shop.start_backups("pg", "typo")

    assert len(shop.view.volume_operations) == 0


def test_volume_without_a_repository_is_refused(shop):
    shop.deploy(stack(app("db", volume("pg"))))
    shop.label_swarm(repository="")

    with pytest.raises(InvalidArgument, match="the volume pg has no repository"):
        shop.start_backups("pg")


def test_repository_is_created_once_and_a_node_runs_two_backups_at_a_time(shop):
    names = [f"v{number}" for number in range(5)]
    shop.deploy(stack(*(app(name, volume(name), on="==host-w1") for name in names)))

    shop.finish(shop.start_backups(*names))

    assert len(shop.restic.list_steps(OpenRepository)) == 1
    assert sorted(snapshot.Volume for snapshot in shop.restic.snapshots) == names
    assert shop.restic.most_backups_on_a_node == 2


def test_two_secrets_with_one_address_do_not_create_it_at_once(shop):
    shop.add_repository("shop_same", user="erin")
    shop.deploy(stack(app("db", volume("pg")), app("web", volume("files", repository="same"))))

    shop.finish(shop.start_backups("pg", "files"))

    assert shop.repository("shop_same").restic_id == shop.repository().restic_id


def test_emptied_repository_is_created_again_only_after_a_reset(shop):
    shop.deploy(stack(app("db", volume("pg"))))
    shop.back_up("pg")
    shop.restic.by_address.clear()

    assert shop.back_up("pg").phase is Phase.FAILED
    reset = shop.call(reset_repository(shop.env, ResetRequest(Repository="backups")))
    assert (reset.Volumes, shop.record("pg").last_good) == (["pg"], None)
    assert shop.back_up("pg").phase is Phase.COMPLETED


def test_reset_starts_a_backup_before_the_first_scheduled_time(shop):
    shop.deploy(stack(app("db", volume("pg", schedule="@yearly"))))
    shop.back_up("pg")
    shop.restic.by_address.clear()

    shop.call(reset_repository(shop.env, ResetRequest(Repository="backups")))
    shop.wait(60)

    assert len(shop.restic.snapshots) == 1


def test_backup_follows_a_rotation_of_the_secret(shop):
    shop.deploy(stack(app("db", volume("pg"))))
    shop.back_up("pg")

    shop.rotate("root", "backups", env_file(password="new"))
    shop.back_up("pg")

    access = shop.restic.list_steps(BackUpVolume)[-1].Repository
    assert (access.Password, access.ID) == ("new", shop.repository().restic_id)


@pytest.mark.parametrize(
    ("data", "expected"), [(env_file(password="new"), True), (env_file("/mnt/backups"), False)]
)
def test_rotation_says_whether_its_repository_must_exist(shop, data, expected):
    shop.deploy(stack(app("db", volume("pg"))))
    shop.back_up("pg")

    response = shop.call(rotate_secret_or_config(shop.env, SECRET, "backups", data, SYSTEM))

    assert bool(response.IsRepository) is expected


def test_new_address_in_the_secret_starts_a_new_repository(shop):
    shop.deploy(stack(app("db", volume("pg")), app("web", volume("logs"))))
    shop.back_up("logs")

    shop.rotate("root", "backups", env_file("/mnt/backups"))
    shop.back_up("pg")

    assert [s.Volume for s in shop.restic.by_address["/mnt/backups"].snapshots] == ["pg"]
    assert shop.record("logs").last_good is None


def test_secret_of_a_volumes_repository_can_be_neither_removed_nor_spoilt(shop):
    spec = stack(app("db", volume("pg", repository="offsite")))
    shop.deploy(replace(spec, Secrets=[SecretSpec(Name="shop_offsite", Data=env_file())]))

    with pytest.raises(SkepError, match=r"in use .* shop_db"):
        shop.call(remove_object(shop.env, SECRET, "shop_offsite"))
    with pytest.raises(InvalidSpec, match="does not set RESTIC_PASSWORD"):
        shop.rotate("root", "shop_offsite", b"RESTIC_REPOSITORY=/mnt/backups")
    assert shop.back_up("pg").repository == "shop_offsite"


@pytest.mark.parametrize(
    ("target", "labels", "count", "is_warned"),
    [
        ("/var/lib/postgresql/data", {}, 1, True),
        ("/var/lib/postgresql/data", {}, 0, False),
        ("/var/lib/postgresql/data", DUMP, 1, False),
        ("/var/lib/postgresql/data", {"stop": "true"}, 1, False),
        ("/uploads", {}, 1, False),
    ],
)
def test_copy_of_a_running_databases_files_gets_a_warning(shop, target, labels, count, is_warned):
    for replicas in (1, count):
        shop.deploy(stack(app("db", volume("pg", target, **labels), count=replicas)))

    notes = shop.back_up("pg").notes

    assert ["may be unusable" in note for note in notes] == [True] * is_warned


def test_backup_warns_until_a_failed_check_of_its_repository_passes(shop):
    shop.deploy(stack(app("db", volume("pg"))))
    shop.back_up("pg")
    shop.restic.errors[CheckRepository] = "a pack is damaged"
    shop.check()

    [note] = shop.back_up("pg").notes
    shop.restic.errors.clear()
    shop.check()

    assert note.startswith("warning: the last check of backups has failed")
    assert shop.back_up("pg").notes == []
