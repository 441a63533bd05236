"""A deploy backs up the volumes with `skep.backup.on-deploy` before it changes anything."""

import pytest
from msgspec.structs import replace

from manager.data.status.core.findings import check_data
from manager.stacks.status import inspect_stack
from skep.api.types.data.volume_steps import BackUpVolume
from skep.api.types.deploys.stacks import DeployState, ServiceState, StackDefaults
from skep.api.types.secrets import SecretSpec
from skep.process.times import SECOND_NS
from tests.unit.manager.data.backups.world import backup, env_file, volume
from tests.unit.manager.orchestrator.claims.world import (
    app,
    get_homes,
    list_running_nodes,
    report_volumes,
)
from tests.unit.manager.orchestrator.core.world import job
from tests.unit.manager.stacks.harness import stack

S = DeployState


def release(image, *mounts, **values):
    labels = backup(**{"on_deploy": "true", **values})
    return stack(
        app("db", volume("pg"), *mounts, image="db", labels=labels),
        app("migrate", image=image, mode=job(1), labels={"skep.depends_on": "db"}),
        app("web", image=image, labels={"skep.depends_on": "migrate:complete"}),
    )


def list_images(shop):
    return [shop.get(name).spec.TaskTemplate.ContainerSpec.Image for name in ("migrate", "web")]


@pytest.mark.slow_cases
@pytest.mark.parametrize("values", [{}, {"stop": "true"}, {"dump": "a", "load": "b"}], ids=str)
def test_backup_precedes_the_migration(shop, values):
    shop.deploy(release("v1", **values))
    seen = []
    shop.restic.on_step = lambda _: seen.append(list_images(shop))

    plan = shop.plan(release("v2", **values))
    state = shop.deploy(release("v2", **values))

    phases = [(phase.Phase, phase.Volumes) for phase in plan.Phases]
    assert phases == [("images", []), ("backups", ["pg"]), ("jobs", []), ("services", [])]
    assert (state, len(shop.restic.snapshots), list_images(shop)) == (S.DEPLOYED, 1, ["v2", "v2"])
    assert seen[-1] == ["v1", "v1"]


def test_first_deploy_unchanged_deploy_and_rollback_take_no_backup(shop):
    shop.deploy(release("v1"))
    shop.deploy(release("v1"))
    assert shop.restic.steps == []

    shop.deploy(release("v2"))
    shop.roll_back()

    assert (len(shop.restic.snapshots), list_images(shop)) == (1, ["v1", "v1"])


def test_new_volume_is_not_backed_up(shop):
    shop.deploy(release("v1"))
    report_volumes(shop, get_homes(shop)["pg"])

    assert shop.deploy(release("v2", volume("logs", "/logs"))) is S.DEPLOYED
    assert [snapshot.Volume for snapshot in shop.restic.snapshots] == ["pg"]


def test_failed_backup_changes_nothing_until_the_label_is_off(shop):
    shop.deploy(release("v1"))
    versions = [service.spec_version for service in shop.services]
    shop.restic.errors[BackUpVolume] = "access denied"

    assert shop.deploy(release("v2")) is S.ROLLED_BACK
    assert [service.spec_version for service in shop.services] == versions
    assert shop.revision.Reason.startswith("service shop_db: the backup of pg has failed: ")
    assert "access denied; to deploy without it" in shop.revision.Reason
    assert shop.deploy(release("v2", on_deploy="false")) is S.DEPLOYED


def test_backup_that_cannot_start_fails_the_deploy(shop):
    shop.deploy(release("v1"), Defaults=StackDefaults.V0_3)
    report_volumes(shop, list_running_nodes(shop, "db")[0])

    assert shop.deploy(release("v2", stop="true")) is S.ROLLED_BACK
    assert "needs a volume with a home" in shop.revision.Reason


def test_deploy_that_adds_the_labels_and_the_secret_uses_them(shop):
    shop.deploy(release("v1", on_deploy="false"))
    secret = SecretSpec(Name="shop_nfs", Data=env_file("/mnt/backups"))

    state = shop.deploy(replace(release("v2", repository="nfs"), Secrets=[secret]))

    assert (state, len(shop.restic.by_address["/mnt/backups"].snapshots)) == (S.DEPLOYED, 1)


def test_long_backup_shows_its_progress_and_outlasts_the_deadline_and_the_leader(shop):
    shop.deploy(release("v1"))
    shop.back_up("pg")
    shop.restic.step_s = 60
    shop.start(release("v2"), Deadline=20 * SECOND_NS)
    shop.wait(40)

    db = next(s for s in inspect_stack(shop.env, "shop").Services if s.Name == "shop_db")
    shop.replace_leader(1, from_snapshot=True)

    assert (db.State, db.Message) == (
        ServiceState.BACKING_UP,
        "the backup of pg: backing up the files",
    )
    assert (shop.settle(), len(shop.restic.snapshots)) == (S.DEPLOYED, 2)


def test_deploy_takes_its_own_backup_after_one_in_progress(shop):
    shop.deploy(release("v1"))
    shop.restic.step_s = 20
    shop.start_backups("pg")

    assert (shop.deploy(release("v2")), len(shop.restic.snapshots)) == (S.DEPLOYED, 2)


def start_hanging_backup(shop):
    shop.deploy(release("v1"))
    shop.restic.step_s = 10_000
    shop.start(release("v2"))
    shop.wait(10)
    shop.restic.step_s = 1


def test_rollback_ends_the_backup_without_a_warning(shop):
    start_hanging_backup(shop)

    assert (shop.roll_back(), list_images(shop)) == (S.ROLLED_BACK, ["v1", "v1"])

    shop.wait(10)
    assert [operation for operation in shop.view.volume_operations if operation.is_active] == []
    assert [*check_data(shop.view, shop.env.store.now_ns())] == []


def test_replacing_deploy_does_not_wait_for_the_earlier_backup(shop):
    start_hanging_backup(shop)

    assert shop.deploy(release("v3"), Replace=True) is S.DEPLOYED
    assert (len(shop.restic.snapshots), list_images(shop)) == (1, ["v3", "v3"])
