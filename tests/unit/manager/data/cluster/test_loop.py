"""When the cluster is backed up, and when its snapshots expire."""

from msgspec.structs import replace

from manager.data.repositories.core.records import forget_writer_id
from manager.data.status.core.findings import check_data
from manager.state.objects.backup import CLUSTER_STATE
from manager.state.refs import get_cluster
from skep.api.types.data.volume_steps import BackUpState
from tests.unit.manager.data.backups.world import MINUTELY, volume
from tests.unit.manager.orchestrator.claims.world import app
from tests.unit.manager.stacks.harness import stack


def count_after(shop, seconds):
    shop.wait(seconds)
    return len(shop.restic.states)


def test_cluster_without_a_schedule_is_not_backed_up(shop):
    shop.deploy(stack(app("web")))

    assert count_after(shop, 900) == 0


def test_new_schedule_starts_with_a_backup_and_an_idle_cluster_gets_one_a_day(shop):
    shop.deploy(stack(app("web")))
    shop.label_swarm(cluster="@daily", check="off")
    assert count_after(shop, 40) == 1
    assert count_after(shop, 900) == 1

    shop.skip_days(1)

    assert count_after(shop, 10) == 2


def test_deploy_is_backed_up_once_soon_after_its_end(shop):
    shop.label_swarm(cluster="@yearly")
    assert count_after(shop, 200) == 1

    shop.deploy(stack(app("db", volume("pg")), app("web")))

    assert [count_after(shop, 40), count_after(shop, 900)] == [2, 2]


def test_steady_changes_neither_starve_nor_flood_the_backups(shop):
    shop.label_swarm(cluster="@yearly")

    for number in range(130):
        shop.label_swarm(keep=f"last={number + 1}")
        shop.wait(10)

    assert len(shop.restic.states) == 2


def test_failed_backup_is_retried_with_growing_delays(shop):
    shop.restic.errors[BackUpState] = "access denied"
    shop.label_swarm(cluster="@yearly")
    shop.wait(600)
    assert shop.record(CLUSTER_STATE).failure.count == 4

    shop.restic.errors.clear()

    assert count_after(shop, 600) == 1
    assert shop.record(CLUSTER_STATE).failure is None


def test_schedule_without_a_key_is_reported(shop):
    shop.label_swarm(cluster="@yearly", repository="backups")
    shop.wait(40)

    [finding] = check_data(shop.view, shop.clock.now_ns())

    assert "the secret backups has no SKEP_CLUSTER_KEY" in finding.Message


def test_backup_to_another_repository_does_not_meet_the_schedule(shop):
    shop.add_keyed_repository("other", "s3:https://s3.test/other")
    shop.label_swarm(cluster="@yearly")
    shop.wait(40)

    shop.back_up_cluster("other")

    assert shop.record(CLUSTER_STATE).last_good.repository == "whole"


def test_restored_cluster_runs_no_schedule_until_a_user_backs_it_up(shop):
    shop.deploy(stack(app("db", volume("pg", schedule=MINUTELY))))
    shop.label_swarm(cluster=MINUTELY)
    shop.write(
        lambda tx: tx.clusters.update(replace(get_cluster(tx.clusters), backups_paused_ns=1))
    )
    shop.wait(10)
    shop.restic.steps.clear()
    shop.wait(300)
    assert shop.restic.steps == []
    assert [f.Reason for f in check_data(shop.view, shop.clock.now_ns())] == ["backups-paused"]

    shop.back_up_cluster()

    assert count_after(shop, 70) > 1
    assert shop.restic.snapshots != []


def test_restored_cluster_is_told_to_recover_its_volumes_before_it_backs_up(shop):
    shop.deploy(stack(app("db", volume("pg", schedule=MINUTELY))))
    shop.back_up("pg")

    def restore(tx):
        tx.clusters.update(replace(get_cluster(tx.clusters), backups_paused_ns=1))
        for claim in [*tx.claims]:
            tx.claims.update(replace(claim, node_id="gone"))

    shop.write(restore)

    findings = check_data(shop.view, shop.clock.now_ns())
    commands = [f.Command for f in findings if f.Reason == "backups-paused"]
    assert commands == ["skep node recover --all"]
    assert "skep node recover --all" in "".join(shop.start_cluster_backup().Notes)


def test_prune_applies_the_retention_and_spares_the_snapshots_of_the_original(shop):
    shop.label_swarm(keep="last=1")
    shop.add_image("a", "w2")
    shop.back_up_cluster()
    originals = [*shop.restic.cluster_snapshots]
    shop.write(forget_writer_id)
    shop.back_up_cluster()
    shop.write(lambda tx: [tx.local_images.remove(image.id) for image in [*tx.local_images]])
    shop.back_up_cluster()
    newest = shop.restic.states[-1]

    shop.check(Prune=True)

    assert shop.restic.cluster_snapshots == [*originals, newest]
