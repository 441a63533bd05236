"""A set of volumes is chosen and restored together, by a restore and by a recovery."""

import pytest

from skep.api.anonymous_volumes import build_anonymous_volume_name
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Conflict, NotFound
from skep.process.times import HOUR_NS, to_api_time
from tests.unit.manager.data.restores.world import find_other
from tests.unit.manager.orchestrator.claims.world import app, get_homes, list_running_nodes, volume
from tests.unit.manager.stacks.harness import stack

NAMES = ["shop_pg", "shop_wal"]
PG, WAL = volume("shop_pg"), volume("shop_wal", "/wal")


def back_up(world, text, age_h, written=NAMES, names=NAMES):
    return [world.back_up(name, text, age_h, SetID=text, SetVolumes=names) for name in written]


def read_set(world):
    data = world.read(get_homes(world)["shop_pg"])
    return [data[name] for name in NAMES]


def find_copy(world, name):
    return next(copy.name for copy in world.view.node_volumes if copy.copy_of == name)


def hours_ago(world, hours):
    return to_api_time(world.env.store.now_ns() - hours * HOUR_NS)


@pytest.fixture
def home(world):
    back_up(world, "old", 5)
    back_up(world, "new", 3)
    back_up(world, "partial", 1, written=["shop_pg"])
    return world.run(app("db", PG, WAL))


def test_restore_takes_the_newest_whole_set_in_one_stop(world, home):
    plan = world.start_restore("shop_pg", Replace=True)
    world.finish(plan)

    assert read_set(world) == ["new", "new"]
    assert len(world.view.tasks.by(service=world.get("db").id)) == 2
    assert plan.Warnings[0].endswith("lacks shop_wal, and was skipped")


def test_time_chooses_the_whole_set(world, home):
    world.restore("shop_wal", Replace=True, At=hours_ago(world, 4))

    assert read_set(world) == ["old", "old"]


def test_snapshot_of_an_incomplete_set_is_marked_and_restored_only_alone(world, home):
    listed = world.list_snapshots(volume="shop_pg").Snapshots
    with pytest.raises(NotFound, match=r"lacks shop_wal: .* --only"):
        world.start_restore("shop_pg", Replace=True, Snapshot=listed[-1].ID)

    world.restore("shop_pg", Replace=True, Snapshot=listed[-1].ID, Only=True)

    assert [snapshot.IsIncomplete for snapshot in listed] == [False, False, True]
    assert read_set(world) == ["partial", "live"]


def test_one_empty_volume_does_not_choose_an_older_set(world, home):
    world.back_up("shop_wal", "", SetID="partial", SetVolumes=NAMES)

    world.restore("shop_wal", Replace=True)

    assert read_set(world) == ["partial", ""]


@pytest.mark.parametrize("names", [["staging_pg", "staging_wal"], ["old", "old-shop_wal"]])
def test_other_name_applies_to_the_whole_set(world, home, names):
    operation = world.restore("shop_pg", As=names[0])

    assert [world.read(operation.target_node_id)[name] for name in names] == ["new", "new"]
    assert read_set(world) == ["live", "live"]


def test_volume_of_the_image_follows_into_another_stack(world):
    own, other = (build_anonymous_volume_name(s, 1, "/conf") for s in ("shop_db", "staging_db"))
    back_up(world, "new", 1, ["shop_pg", own], ["shop_pg", own])

    assert world.restore("shop_pg", As="staging_pg").volumes == ["staging_pg", other]


def test_older_level_creates_only_the_named_volume(world, home):
    world.set_level(CompatibilityLevel.V0_4)

    operation = world.restore("shop_pg", As="staging_pg")

    assert operation.volumes == ["staging_pg"]
    assert world.read(operation.target_node_id)["staging_pg"] == "partial"


def test_older_level_replaces_only_the_named_volume(world, home):
    world.set_level(CompatibilityLevel.V0_4)

    world.restore("shop_pg", Replace=True)

    assert read_set(world) == ["partial", "live"]


def test_older_level_returns_only_the_named_volume_from_its_copy(world, home):
    world.restore("shop_pg", Replace=True)
    world.set_level(CompatibilityLevel.V0_4)

    world.restore("shop_pg", Replace=True, Copy=find_copy(world, "shop_pg"))

    assert read_set(world) == ["live", "new"]


def test_volume_that_now_serves_another_service_is_left_alone(world, home):
    services = app("db", PG), app("other", WAL)
    world.run(*services, Accept=world.list_stops(stack(*services)))

    world.restore("shop_pg", Replace=True)

    assert read_set(world) == ["new", "live"]


def test_set_is_restored_on_another_node_and_returns_from_its_copies(world, home):
    world.restore("shop_pg", Replace=True, Node=find_other(home))
    assert (list_running_nodes(world, "db"), read_set(world)) == (
        [find_other(home)],
        ["new", "new"],
    )

    world.restore("shop_pg", Replace=True, Copy=find_copy(world, "shop_pg"))

    assert (list_running_nodes(world, "db"), read_set(world)) == ([home], ["live", "live"])


def test_copy_without_the_rest_of_its_set_is_refused(world, home):
    world.restore("shop_pg", Replace=True)
    world.agents[home].disk.volumes.remove(find_copy(world, "shop_wal"))
    world.report_all()

    with pytest.raises(Conflict, match="shop_wal has no copy from the same moment"):
        world.start_restore("shop_pg", Replace=True, Copy=find_copy(world, "shop_pg"))


def test_recovery_takes_the_newest_whole_set(world, home):
    world.lose(home)

    world.recover(home)

    assert read_set(world) == ["new", "new"]


@pytest.mark.parametrize("expected", ["old", "later"])
def test_recovery_takes_the_restored_set_or_a_backup_since(world, home, expected):
    world.restore("shop_pg", Replace=True, At=hours_ago(world, 4))
    if expected == "later":
        back_up(world, "later", 0)
    world.lose(home)

    world.recover(home)

    assert read_set(world) == [expected, expected]


def test_recovery_asks_before_it_undoes_the_restore_of_a_copy(world, home):
    world.restore("shop_pg", Replace=True)
    world.restore("shop_pg", Replace=True, Copy=find_copy(world, "shop_pg"))
    world.lose(home)

    assert "--from-backups` takes that backup" in world.recover(home).Groups[0].Problems[0]
    world.recover(home, UseCopies=False)
    assert read_set(world) == ["new", "new"]
