"""Which standby labels a deploy refuses, and where the copies of the others go."""

import pytest
from msgspec.structs import replace

from manager.access.core.view import ScopedView
from manager.data.core.standby_plans import list_standby_plans
from manager.data.restores.core.standby import list_usable_copies
from manager.data.standby.core.findings import check_standby_copies
from manager.data.standby.core.passes import explain_pause
from manager.services.create import create_service
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.containers import Mount
from skep.api.types.data.volume_operations import VolumeOperationKind as Kind
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.wire_version import build_version_plugins
from skep.process.times import MINUTE_NS, SECOND_NS
from tests.stateful.cluster import NODES
from tests.unit.manager.data.restores.conftest import world
from tests.unit.manager.data.restores.world import DUMP_LABELS
from tests.unit.manager.data.standby.copies import STANDBY, place, volume
from tests.unit.manager.orchestrator.claims.world import app, release_claims
from tests.unit.manager.orchestrator.core.world import job
from tests.unit.manager.stacks.harness import stack

__all__ = ["world"]

TAKEOVER = STANDBY | {"skep.volume": "shared", "skep.standby.takeover": "true"}
GROUP = {"skep.stateful": "true", "skep.replication.primary": "true"}
FOLDER = Mount(Type="bind", Source="/srv/a", Target="/a")
PGDATA = "/var/lib/postgresql/data"


def list_reasons(world, after_ns=0, view=None):
    now_ns = world.env.store.now_ns() + after_ns
    return [finding.Reason for finding in check_standby_copies(view or world.view, now_ns)]


@pytest.mark.parametrize(
    ("service", "error"),
    [
        (app("a", volume({"skep.standby": "10ms"})), "a duration from 1s to 24h"),
        (app("a", volume(STANDBY | {"skep.standby.takover": "true"})), "skep.standby.takeover"),
        (app("a", volume({"skep.standby.takeover": "true"})), "it needs a standby copy"),
        (app("a", volume(STANDBY | {"skep.standby.takeover": "yes"})), "add skep.volume=shared"),
        (app("a", volume(STANDBY | {"skep.volume": "cache"})), "only a volume with a home"),
        (app("a", volume(STANDBY), image="postgres:17"), "back it up with a dump"),
        (app("a", volume(TAKEOVER, target="/var/lib/mysql")), "back it up with a dump"),
        (app("a", volume(STANDBY | {"skep.backup.stop": "true"})), "back it up with a dump"),
        (app("a", volume(STANDBY), labels=GROUP), "replicates it already"),
        (app("a", volume(TAKEOVER | DUMP_LABELS)), "a database's last writes"),
        (app("a", volume(TAKEOVER), FOLDER), "also needs the folder /srv/a"),
        (app("a", volume(TAKEOVER), volume(STANDBY, "shop_b", "/b")), "also needs shop_b"),
    ],
)
def test_plan_refuses_labels_that_cannot_work(world, service, error):
    [message] = world.plan(stack(service)).Errors

    assert error in message


def test_label_of_a_reader_is_refused_on_the_files_of_a_database(world):
    world.run(app("db", volume({}), image="postgres:17"))
    reader = app("reader", replace(volume(STANDBY), ReadOnly=True))

    with pytest.raises(InvalidSpec, match="back it up with a dump"):
        world.call(create_service(world.env, reader))


def test_declared_database_is_copied_as_a_dump_once_a_minute_at_most(world):
    world.run(app("db", volume(STANDBY, target=PGDATA), labels={"skep.database": "postgres"}))

    [plan] = list_standby_plans(world.view)

    assert ([v.is_dump for v in plan.volumes], plan.interval_ns) == ([True], MINUTE_NS)


def test_files_are_not_offered_once_their_volume_is_a_database(world):
    world.run(app("db", volume(STANDBY)))
    place(world)
    world.run(app("db", volume(STANDBY), labels=DUMP_LABELS))

    [plan] = list_standby_plans(world.view)

    assert list_usable_copies(world.view, plan.group, "shop_data", "shop") == []


def test_volumes_with_one_home_share_a_copy_and_the_old_copy_stays_until_it_is_complete(world):
    world.run(app("web", volume(STANDBY)))
    place(world)
    other = volume({"skep.standby": "1h"}, "shop_b", "/b")
    world.run(app("web", volume(STANDBY)), app("worker", volume(STANDBY), other))

    assert sorted(len(copy.volumes) for copy in place(world)) == [1, 2]
    assert [len(copy.volumes) for copy in place(world)] == [2]
    assert [plan.interval_ns for plan in list_standby_plans(world.view)] == [5 * SECOND_NS]


def test_copy_leaves_a_node_that_its_scope_excludes(world):
    home = world.run(app("web", volume(STANDBY)))
    assert len(place(world)) == 1

    world.apply(Nodes=[f"node.hostname==host-{home}"])

    assert (place(world), list_reasons(world)) == ([], ["standby-missing"])


def test_late_copy_is_reported_only_to_its_scope(world):
    world.run(app("web", volume(STANDBY)))
    place(world)
    views = (ScopedView(world.view.state, [name]) for name in ("shop", "blog"))

    assert list_reasons(world, 2 * MINUTE_NS) == []
    assert [list_reasons(world, 3 * MINUTE_NS, view) for view in views] == [["standby-late"], []]


def test_release_of_a_lost_volume_outdates_its_copy(world):
    home = world.run(app("web", volume(STANDBY)))
    [copy] = place(world)
    world.lose(home)

    release_claims(world, "shop_data")

    assert world.view.standby_copies.require(copy.id).is_outdated


def test_dump_gives_way_to_the_job_of_a_deploy(world):
    database = app("db", volume(STANDBY), labels=DUMP_LABELS)
    world.run(database)
    [copy], [plan] = place(world), list_standby_plans(world.view)
    world.start(stack(database, app("migrate", mode=job(1))))

    reasons = set()
    for _ in range(100):
        reasons.add(explain_pause(world.view, plan, copy.id))
        world.wait(0.1)

    assert reasons == {"", "it waits for the jobs of a deploy"}


def test_node_of_an_older_release_gets_no_copy(world):
    home = world.run(app("web", volume(STANDBY)))

    def downgrade(node):
        engine = replace(node.description.Engine, Plugins=build_version_plugins(3))
        return replace(node, description=replace(node.description, Engine=engine))

    for node_id in {*NODES} - {home}:
        world.call(world.leader.change_node(node_id, downgrade))

    assert (place(world), list_reasons(world)) == ([], ["standby-missing"])


@pytest.mark.parametrize(
    ("kind", "phase", "is_paused"),
    [
        (Kind.BACKUP, Phase.PREPARING, False),
        (Kind.BACKUP, Phase.STOPPING, True),
        (Kind.RESTORE, Phase.PREPARING, True),
    ],
)
def test_dump_goes_on_while_a_backup_waits_for_its_repository(world, kind, phase, is_paused):
    world.run(app("db", volume(STANDBY), labels=DUMP_LABELS))
    [copy], [plan] = place(world), list_standby_plans(world.view)
    world.back_up("shop_data")
    world.start_restore("shop_data", Replace=True)

    def explain(tx):
        [started] = tx.volume_operations
        restore = None if kind is Kind.BACKUP else started.restore
        tx.volume_operations.update(replace(started, kind=kind, phase=phase, restore=restore))
        return explain_pause(tx, plan, copy.id)

    assert bool(world.call(world.env.store.dry_run(explain))) == is_paused
