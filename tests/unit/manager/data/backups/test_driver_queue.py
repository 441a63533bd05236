"""The order of the operations that share a node or a repository."""

import pytest
from msgspec.structs import replace

from manager.data.operations.queries import cancel_operation
from manager.data.status.core.problems import list_problems
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.types.data.volume_steps import BackUpVolume, CheckRepository
from tests.fakes.repositories import HANGING_DUMP
from tests.unit.manager.data.backups.world import MINUTELY, volume
from tests.unit.manager.orchestrator.claims.world import app
from tests.unit.manager.stacks.harness import stack


def run_teams(shop, **blog_labels):
    """Run the shop's three databases, whose dumps hang, and the blog's, on one node."""
    volumes = {n: volume(f"shop_{n}", dump=HANGING_DUMP, load="load") for n in "abc"}
    shop.deploy(stack(*(app(n, mount, on="==host-w1") for n, mount in volumes.items())))
    blog = app("db", volume("blog_rows", keep="all", **blog_labels), on="==host-w1")
    shop.start(replace(stack(replace(blog, Name="blog_db")), Name="blog"))
    shop.wait(20)


def get_operation(shop, status):
    return shop.view.volume_operations.require(status.ID)


@pytest.mark.slow_cases
@pytest.mark.parametrize("has_new_leader", [False, True])
def test_backup_passes_another_scopes_dumps_and_the_upkeep_behind_them(shop, has_new_leader):
    run_teams(shop)
    dumps = shop.start_backups("shop_a", "shop_b", "shop_c")
    shop.wait(5)
    upkeep = shop.start_check(Prune=True)
    if has_new_leader:
        shop.replace_leader(1, from_snapshot=True)
    shop.wait(5)

    assert shop.back_up("blog_rows", "bob").phase is Phase.COMPLETED
    assert get_operation(shop, dumps[2]).message == "waits for other backups on the same node"

    for dump in dumps:
        shop.call(cancel_operation(shop.env, dump.ID))
    assert [operation.phase for operation in shop.finish(upkeep)] == [Phase.COMPLETED] * 2


def test_schedule_runs_beside_another_scopes_dumps(shop):
    run_teams(shop, schedule=MINUTELY)
    shop.start_backups("shop_a", "shop_b")
    shop.wait(10)
    before = len(shop.restic.snapshots)

    shop.wait(70)

    assert {snapshot.Volume for snapshot in shop.restic.snapshots[before:]} == {"blog_rows"}


def test_check_waits_for_the_backup_that_has_passed_it(shop):
    run_teams(shop)
    (dump,) = shop.start_backups("shop_a")
    shop.wait(5)
    (check,) = shop.start_check()
    shop.restic.step_s = 20
    (backup,) = shop.start_backups("blog_rows")
    shop.wait(2)

    shop.call(cancel_operation(shop.env, dump.ID))
    shop.wait(5)

    assert get_operation(shop, check).message.startswith(f"waits for the backup {backup.ID[:12]}")


def test_overlapping_copies_do_not_starve_a_check(shop):
    shop.deploy(stack(app("a", volume("shop_a")), app("b", volume("shop_b"))))
    shop.restic.step_s = 10
    shop.start_backups("shop_a")
    shop.wait(12)
    shop.start_check()

    shop.back_up("shop_b")

    steps = shop.restic.list_steps(BackUpVolume | CheckRepository)
    assert [*map(type, steps)] == [BackUpVolume, CheckRepository, BackUpVolume]


@pytest.mark.slow
def test_backups_that_hang_or_wait_are_findings_until_they_end(shop):
    def list_stalled():
        findings = list_problems(shop.view, shop.env.store.now_ns())
        stalled = (finding for finding in findings if finding.Reason == "backup-stalled")
        return {finding.Name: finding.Message.partition(": ")[2] for finding in stalled}

    run_teams(shop)
    dumps = shop.start_backups("shop_a", "shop_b", "shop_c")
    shop.wait(9 * 60)
    assert list_stalled() == {}

    shop.wait(2 * 60)
    shop.replace_leader(1, from_snapshot=True)
    shop.wait(30)
    assert list_stalled() == {
        "shop_a": "backing up a dump",
        "shop_b": "backing up a dump",
        "shop_c": "waits for other backups on the same node",
    }
    shop.set_level(CompatibilityLevel.V0_4)
    assert list_stalled() == {}
    shop.set_level(CompatibilityLevel.V0_5)

    for dump in dumps:
        shop.call(cancel_operation(shop.env, dump.ID))
    shop.finish(dumps)
    assert list_stalled() == {}
