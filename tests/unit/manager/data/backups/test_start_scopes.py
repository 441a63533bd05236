"""A team backs up only its own volumes, with its own secrets or to the swarm's repository."""

import pytest
from msgspec.structs import replace

from manager.data.backups.start import reset_repository
from manager.data.core.locations import locate_data
from manager.data.moves.start import move_volumes
from manager.data.operations.queries import cancel_operation
from manager.inventory.reports import store_report
from manager.state.objects.access import ACCESS_SETTINGS_ID
from manager.state.objects.claim import Claim
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.types.auth.access import AccessRole, Grant, RoleRule
from skep.api.types.data.backups import ResetRequest
from skep.api.types.data.node_volumes import InventoryReport, ReportedVolume
from skep.api.types.data.volume_operations import MoveRequest
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from tests.unit.manager.access.admission.harness import IN_SHOP, labels, mount, refused
from tests.unit.manager.data.backups.world import backup, env_file, volume
from tests.unit.manager.orchestrator.claims.world import app
from tests.unit.manager.stacks.harness import stack

ROWS = mount("volume", "shop_rows")


def on_volume(**values):
    return mount("volume", "shop_rows", VolumeOptions={"Labels": backup(**values)})


def on_service(**values):
    return ROWS | labels(backup(**values))


PLACES = pytest.mark.parametrize("place", [on_volume, on_service])


def test_team_backs_up_its_volume_to_the_swarms_repository(shop):
    shop.start_as("alice", app("db", volume("shop_rows", schedule="@daily", dump="a", load="b")))
    shop.settle()

    assert shop.back_up("shop_rows", "alice").phase is Phase.COMPLETED


def test_another_team_does_not_find_the_volume(shop):
    shop.deploy(stack(app("db", volume("shop_rows"))))

    with pytest.raises(NotFound):
        shop.start_backups("shop_rows", user="bob")


@PLACES
def test_own_repository_needs_the_entitlement_for_requests(shop, place):
    shop.add_repository("shop_s3", user="alice")

    with refused("daemon-requests"):
        shop.create("alice", "shop_db", IN_SHOP, place(repository="s3"))
    assert shop.create("erin", "shop_db", IN_SHOP, place(repository="s3"))


@PLACES
@pytest.mark.parametrize("name", ["blog_s3", "backups"])
def test_label_cannot_name_a_secret_outside_the_scope(shop, place, name):
    shop.add_repository("blog_s3", user="bob")

    with refused("use secret"):
        shop.create("erin", "shop_db", IN_SHOP, place(repository=name))


def grant(shop, *grants, **fields):
    shop.policy = replace(shop.policy, Grants=[*grants], **fields)

    def change(tx):
        settings = tx.access_settings.require(ACCESS_SETTINGS_ID)
        tx.access_settings.update(replace(settings, policy=shop.policy))

    shop.call(shop.env.store.update(change))


@PLACES
def test_folder_needs_what_a_bind_mount_needs_also_after_a_rotation(shop, place):
    shop.apply(HostPaths=["/mnt/shop"])
    grant(shop, Grant(User="dana", Role="deployer", Scope="shop", Entitlements=["daemon-requests"]))
    shop.add_repository("shop_etc", "/etc", user="dana")
    shop.add_repository("shop_nfs", "/mnt/shop", user="dana")

    with refused("host-paths"):
        shop.create("dana", "shop_db", IN_SHOP, place(repository="etc"))
    shop.create("dana", "shop_db", IN_SHOP, place(repository="nfs"))
    with refused("host-paths"):
        shop.rotate("dana", "shop_nfs", env_file("/etc"))


@PLACES
def test_commands_need_the_right_to_exec(shop, place):
    role = AccessRole(
        Name="ci", Rules=[RoleRule(Verbs=["create", "use"], Kinds=["service", "volume"])]
    )
    grant(shop, Grant(User="ci", Role="ci", Scope="shop"), Roles=[role])

    with refused("'exec container' in service shop_db, which the label skep.backup.before needs"):
        shop.create("ci", "shop_db", IN_SHOP, place(before="sync"))
    with refused("'exec container' in service shop_db, which the label skep.move.flush needs"):
        shop.create("ci", "shop_db", IN_SHOP, ROWS, labels({"skep.move.flush": "sync"}))
    probe = {"skep.stateful": "true", "skep.replication.primary": "http://localhost/primary"}
    with refused("which the label skep.replication.primary needs"):
        shop.create("ci", "shop_db", IN_SHOP, ROWS, labels(probe))
    assert shop.create("ci", "shop_db", IN_SHOP, place(schedule="@daily"))


def test_team_cannot_change_the_secret_of_the_swarms_repository(shop):
    shop.add_repository("shop_s3", user="erin")
    shop.label_swarm(repository="shop_s3")

    with refused("the swarm's use"):
        shop.rotate("erin", "shop_s3", env_file("s3:https://elsewhere.test/b"))


def test_team_manages_its_own_repository_but_not_the_swarms(shop):
    shop.add_repository("shop_s3", "s3:https://shop.test/b", user="erin")
    shop.deploy(stack(app("db", volume("shop_rows", repository="s3"), volume("shop_logs", "/l"))))
    shop.finish(shop.start_backups("shop_rows", "shop_logs", user="erin"))

    def reset(user, name):
        return shop.call(reset_repository(shop.env_of(user), ResetRequest(Repository=name)))

    assert [operation.repository for operation in shop.finish(shop.start_check("erin"))] == [
        "shop_s3"
    ]
    with pytest.raises(InvalidArgument, match=r"no repository of yours.*only administrators"):
        shop.start_check("bob")
    for user, name in [("erin", "backups"), ("bob", "shop_s3")]:
        with refused("lacks the right"):
            shop.start_check(user, Repository=name)
        with refused("lacks the right"):
            reset(user, name)
    assert reset("erin", "shop_s3").Volumes == ["shop_rows"]


def test_labels_of_another_scope_do_not_set_a_volumes_backups(shop):
    shop.deploy(stack(app("db", volume("archive"))))

    shop.create("bob", "blog_web", mount("volume", "archive"), labels(backup(schedule="@daily")))
    shop.wait(1)

    assert shop.record("archive") is None


def test_new_service_does_not_conflict_with_the_labels_of_another_scope(shop):
    archive = mount("volume", "archive")
    shop.create("root", "st", archive, labels(backup(schedule="@daily")))
    shop.wait(1)

    shop.create("bob", "blog_web", archive, labels(backup(schedule="@hourly")))
    shop.wait(1)

    assert shop.record("archive").schedule == "0 0 * * *"


def test_team_cannot_see_or_cancel_the_operation_of_another(shop):
    shop.deploy(stack(app("db", volume("shop_rows"))))
    operation = shop.back_up("shop_rows")

    with pytest.raises(NotFound):
        shop.call(cancel_operation(shop.env_of("bob"), operation.id))


def test_teams_volume_does_not_hide_the_administrators_of_the_same_name(shop):
    claims = [
        Claim(id=owner or "admin", owner=owner, node_id=node_id, source="rows", volumes=["rows"])
        for owner, node_id in (("shop", "w1"), ("", "w2"))
    ]
    shop.call(shop.env.store.update(lambda tx: [*map(tx.claims.create, claims)]))

    assert locate_data(shop.view, "rows").node_id == "w2"
    assert locate_data(shop.view, "rows", owner="shop").node_id == "w1"
    assert locate_data(shop.view, "rows", shop.env_of("alice").rights).node_id == "w1"


def report_volume(shop, node_id, name, owner):
    report = InventoryReport(Volumes=[ReportedVolume(Name=name, Owner=owner)])
    shop.call(store_report(shop.leader.store, node_id, report))
    shop.wait(1)


def add_namesake(shop, name):
    """Give the scope shop its own volume of a name, with a home on w2."""
    claim = Claim(id="shop", owner="shop", node_id="w2", source=name, volumes=[name])
    shop.call(shop.env.store.update(lambda tx: tx.claims.create(claim)))
    report_volume(shop, "w2", name, "shop")


def test_team_does_not_get_the_snapshot_of_an_older_volume_of_the_same_name(shop):
    report_volume(shop, "w1", "ledger", "")
    add_namesake(shop, "ledger")

    operations = [shop.back_up("ledger"), shop.back_up("ledger", "alice")]

    assert [(o.owner, o.source_node_id) for o in operations] == [("", "w1"), ("shop", "w2")]


def test_team_does_not_get_the_snapshot_of_a_volume_that_its_service_only_names(shop):
    report_volume(shop, "w1", "ledger", "")
    idle = {"Mode": {"Replicated": {"Replicas": 0}}}
    ledger = mount("volume", "ledger")
    shop.create("alice", "shop_db", IN_SHOP, ledger, idle, labels(backup(schedule="@daily")))
    shop.wait(1)

    shop.skip_days(1)

    assert "volume ledger not found" in shop.record("ledger").failure.message
    assert shop.back_up("ledger").owner == ""


@pytest.mark.parametrize(
    ("user", "service", "owner"), [("root", "st", ""), ("bob", "blog_db", "blog")]
)
def test_schedule_stays_with_the_older_volume_of_a_name(shop, user, service, owner):
    report_volume(shop, "w1", "memo", owner)
    idle = {"Mode": {"Replicated": {"Replicas": 0}}}
    shop.create(user, service, mount("volume", "memo"), idle, labels(backup(schedule="@daily")))
    shop.wait(1)

    add_namesake(shop, "memo")

    assert (shop.record("memo").owner, shop.record("memo").schedule) == (owner, "0 0 * * *")


def test_teams_volume_does_not_block_the_move_of_an_older_one_of_the_same_name(shop):
    report_volume(shop, "w1", "ledger", "")
    add_namesake(shop, "ledger")

    (move,) = shop.call(move_volumes(shop.env, MoveRequest(Volumes=["ledger"], DryRun=True)))

    assert (move.SourceNode, move.TargetNode) == ("host-w1", "host-w3")


def test_volume_with_two_homes_names_a_removed_node_by_its_hostname(shop):
    claims = [
        Claim(id=node_id, node_id=node_id, hostname="old", source="rows", volumes=["rows"])
        for node_id in ("gone", "w2")
    ]
    shop.call(shop.env.store.update(lambda tx: [*map(tx.claims.create, claims)]))

    with pytest.raises(Conflict, match="the nodes old, host-w2 each have their own volume"):
        locate_data(shop.view, "rows")
