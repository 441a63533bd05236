"""Snapshots stay with the scope that took them, until they are handed over or deleted."""

import pytest
from msgspec.structs import replace

from manager.access.core.handovers import iter_handovers, iter_kept_snapshots
from manager.access.core.identities import store_policy
from manager.access.core.view import ScopedView
from manager.data.restores.restore import restore_volume
from manager.data.restores.snapshots import list_snapshots
from manager.data.snapshots.operations import forget_snapshots, hand_over_snapshots
from manager.state.queries.scopes import get_access_policy
from manager.state.queries.volume_ids import find_backup_record
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.ids import new_object_id
from skep.api.types.auth.access import AccessPolicy
from skep.api.types.data.restores import SnapshotSelection, VolumeRestoreRequest
from skep.api.types.data.volume_steps import ForgetSnapshots
from tests.unit.manager.data.backups.world import S3, BackupShop, backup, volume
from tests.unit.manager.data.snapshots.policies import build_policy
from tests.unit.manager.orchestrator.claims.world import app
from tests.unit.manager.stacks.harness import stack


def set_scopes(shop, /, **stacks):
    policy = build_policy(**stacks) if stacks else None
    shop.call(shop.env.store.update(lambda tx: store_policy(tx, policy, new_object_id)))
    shop.policy = get_access_policy(shop.view) or AccessPolicy()
    shop.wait(2)


def take_snapshot(shop):
    return shop.back_up("rows").backup.result.snapshot_id


def change_snapshots(shop, **fields):
    repository = shop.restic.by_address[S3]
    repository.snapshots = [replace(snapshot, **fields) for snapshot in repository.snapshots]


def list_snapshot_ids(shop, user="root"):
    listing = shop.call(list_snapshots(shop.env_of(user), shop.leader.tunnels.open, "", ""))
    return [snapshot.ID for snapshot in listing.Snapshots]


def choose_snapshot(shop, user, **fields):
    request = VolumeRestoreRequest(Volume="rows", Replace=True, DryRun=True, **fields)
    plan = shop.call(restore_volume(shop.env_of(user), shop.leader.tunnels.open, request))
    return plan.Volumes[0].Snapshot.ID


def hand_over(shop, scope, **fields):
    selection = SnapshotSelection(**fields)
    shop.call(hand_over_snapshots(shop.env, shop.leader.tunnels.open, selection, scope))


def forget(shop, **fields):
    result = forget_snapshots(shop.env, shop.leader.tunnels.open, SnapshotSelection(**fields))
    shop.finish(shop.call(result).Operations)


@pytest.fixture
def shop():
    """Take the snapshot `first` of `rows` in the scope `shop`, which is older than identities."""
    shop = BackupShop()
    shop.deploy(stack(app("db", volume("rows", keep="last=1"))))
    shop.first = take_snapshot(shop)
    yield shop
    shop.close()


@pytest.mark.parametrize("is_tagged", [True, False])
def test_snapshots_stay_with_their_scope_when_the_stack_moves(shop, is_tagged):
    set_scopes(shop, shop="cart", news="shop")
    second = take_snapshot(shop)
    if not is_tagged:
        change_snapshots(shop, ScopeID="")

    assert (list_snapshot_ids(shop, "shop"), list_snapshot_ids(shop, "news")) == (
        [shop.first],
        [second],
    )
    assert choose_snapshot(shop, "shop", As="cart_rows") == shop.first
    with pytest.raises(NotFound):
        choose_snapshot(shop, "news", Snapshot=shop.first)


def test_new_scope_with_a_removed_scopes_name_gets_no_snapshot(shop):
    set_scopes(shop)
    take_snapshot(shop)
    set_scopes(shop, shop="shop")

    assert list_snapshot_ids(shop, "shop") == []


def test_scope_keeps_its_snapshots_through_other_changes_and_when_the_stack_returns(shop):
    set_scopes(shop, shop="cart", news="shop")
    set_scopes(shop, shop="cart shop")

    assert choose_snapshot(shop, "shop") == shop.first
    assert find_backup_record(shop.view, "rows", "shop").last_good.snapshot_id == shop.first


def test_volume_can_be_restored_after_the_policy_is_removed(shop):
    set_scopes(shop)

    assert choose_snapshot(shop, "root") == shop.first
    with pytest.raises(Conflict, match="still mounts"):
        forget(shop, Stack="shop")


def test_new_scope_sees_no_earlier_record_or_operation(shop):
    set_scopes(shop, news="shop")

    view = ScopedView(shop.view.state, ["shop"])

    assert [*view.volume_backups, *view.volume_operations] == []


def test_retention_spares_a_former_scopes_snapshots(shop):
    second = take_snapshot(shop)
    set_scopes(shop, news="shop")
    _, fourth = take_snapshot(shop), take_snapshot(shop)

    shop.check(Prune=True)

    assert list_snapshot_ids(shop) == [shop.first, second, fourth]


def test_even_an_administrator_restores_for_the_new_scope_only_after_a_handover(shop):
    set_scopes(shop, shop="cart", news="shop")
    with pytest.raises(NotFound, match="hand-over rows --stack shop --to news"):
        choose_snapshot(shop, "root")

    hand_over(shop, "news", Stack="shop")

    assert (choose_snapshot(shop, "news"), list_snapshot_ids(shop, "shop")) == (shop.first, [])
    assert find_backup_record(shop.view, "rows", "shop").last_good.snapshot_id == shop.first


@pytest.mark.parametrize(("user", "is_warned"), [("root", True), ("shop", False)])
def test_restore_names_the_newer_snapshot_of_a_former_scope_to_who_may_see_it(
    shop, user, is_warned
):
    set_scopes(shop, shop="cart", news="shop")
    second = take_snapshot(shop)
    set_scopes(shop, shop="shop", news="news")
    request = VolumeRestoreRequest(Volume="rows", Replace=True, DryRun=True)

    plan = shop.call(restore_volume(shop.env_of(user), shop.leader.tunnels.open, request))

    assert shop.first == plan.Volumes[0].Snapshot.ID
    named = [text for text in plan.Warnings if second[:8] in text and "hand-over rows" in text]
    assert len(named) == is_warned


def test_handover_covers_no_later_snapshot(shop):
    set_scopes(shop, shop="shop", news="news")
    hand_over(shop, "news", Volume="rows")

    second = take_snapshot(shop)

    assert (list_snapshot_ids(shop, "news"), list_snapshot_ids(shop, "shop")) == (
        [shop.first],
        [second],
    )


def test_policy_change_names_the_volumes_that_move_and_the_snapshots_that_stay(shop):
    policy = build_policy(news="shop")

    assert [*iter_handovers(shop.view, policy)] == [
        "the scope news gets the stack shop from the scope shop, with the volumes rows"
    ]
    assert "does not get the snapshots of rows" in next(iter_kept_snapshots(shop.view, policy))
    assert [*iter_handovers(shop.view, build_policy(shop="shop"))] == []


def test_forget_deletes_only_the_chosen_scopes_snapshots(shop):
    set_scopes(shop, news="shop")
    second = take_snapshot(shop)
    with pytest.raises(Conflict, match="several scopes"):
        forget(shop, Stack="shop")

    forget(shop, Stack="shop", Scope="shop")

    assert list_snapshot_ids(shop) == [second]
    assert [record.last_good.snapshot_id for record in shop.view.volume_backups] == [second]


@pytest.mark.parametrize(
    ("fields", "error", "reason"),
    [
        ({}, InvalidArgument, "name a volume"),
        ({"Stack": "shop"}, Conflict, "shop_db still mounts rows"),
        ({"Stack": "shop", "IDs": []}, Conflict, "have changed"),
        ({"Stack": "shpo"}, NotFound, "no snapshot"),
    ],
)
def test_doubtful_deletion_is_refused(shop, fields, error, reason):
    with pytest.raises(error, match=reason):
        forget(shop, **fields)


def test_forget_spares_another_clusters_snapshots(shop):
    change_snapshots(shop, ClusterID="other")

    with pytest.raises(NotFound):
        forget(shop, Stack="shop")


@pytest.mark.parametrize("after_s", [0.5, 0.95])
def test_backup_that_runs_while_its_stack_moves_does_not_count_for_the_new_scope(shop, after_s):
    statuses = shop.start_backups("rows")
    shop.wait(after_s)

    set_scopes(shop, news="shop")

    [operation], view = shop.finish(statuses), ScopedView(shop.view.state, ["shop"])
    assert [*view.volume_backups, *view.volume_operations] == []
    assert operation.phase == "failed"


def test_handover_of_a_volume_includes_its_set(shop):
    labels = backup(keep="last=1")
    shop.deploy(stack(app("db", volume("rows"), volume("wal", "/wal"), labels=labels)))
    second = take_snapshot(shop)
    set_scopes(shop, news="shop")

    hand_over(shop, "news", Volume="rows")

    assert (choose_snapshot(shop, "news"), list_snapshot_ids(shop, "news")) == (
        second,
        list_snapshot_ids(shop),
    )


@pytest.mark.parametrize("shrinks_first", [True, False])
def test_shrunken_backup_displaces_no_full_one_after_a_handover(shop, shrinks_first):
    shop.deploy(stack(app("db", volume("rows", keep="last=1", schedule="0 3 29 2 *"))))
    shop.restic.size_bytes = 20 << 20
    full = take_snapshot(shop)
    shop.restic.size_bytes = 16
    actions = [lambda: take_snapshot(shop), lambda: set_scopes(shop, news="shop")]
    for action in actions if shrinks_first else reversed(actions):
        action()

    hand_over(shop, "news", Stack="shop")
    shop.check(Prune=True)

    assert full in list_snapshot_ids(shop)


def test_failed_deletion_can_be_repeated(shop):
    shop.add_repository("second", S3 + "2")
    shop.label_swarm(repository="second")
    spec = stack(app("db", volume("other")))
    shop.deploy(spec, Accept=shop.list_stops(spec))
    other = shop.back_up("other").backup.result.snapshot_id
    shop.restic.errors[ForgetSnapshots] = "access denied"
    forget(shop, Volume="rows")
    shop.restic.errors.clear()

    forget(shop, Volume="rows")

    assert [snapshot.ID for snapshot in shop.restic.snapshots] == [other]


def test_deletion_does_not_postpone_the_expiry_of_other_snapshots(shop):
    spec = stack(app("db", volume("other", keep="last=1")))
    shop.deploy(spec, Accept=shop.list_stops(spec))
    *_, last = (shop.back_up("other").backup.result.snapshot_id for _ in range(2))

    forget(shop, Volume="rows")
    shop.skip_days(1)

    assert list_snapshot_ids(shop) == [last]


def test_volume_that_returns_during_a_deletion_keeps_its_schedule(shop):
    spec = stack(app("db"))
    shop.deploy(spec, Accept=shop.list_stops(spec))
    selection = SnapshotSelection(Volume="rows")
    shop.restic.step_s = 25
    result = shop.call(forget_snapshots(shop.env, shop.leader.tunnels.open, selection))
    shop.deploy(stack(app("db", volume("rows", schedule="@daily"))))
    shop.finish(result.Operations)
    shop.restic.step_s = 1

    shop.skip_days(1)

    assert len({*list_snapshot_ids(shop)} - {shop.first}) == 1


def test_scheduled_volume_gets_one_backup_at_once_after_each_change_of_scope(shop):
    shop.deploy(stack(app("db", volume("rows", keep="last=9", schedule="0 3 29 2 *"))))
    counts = []

    for scopes in ({"shop": "cart", "news": "shop"}, {"shop": "cart shop", "news": "blog"}):
        set_scopes(shop, **scopes)
        shop.wait(90)
        counts.append((len(list_snapshot_ids(shop, "shop")), len(list_snapshot_ids(shop, "news"))))

    assert counts == [(1, 1), (2, 1)]
