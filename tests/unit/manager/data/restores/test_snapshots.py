"""Which snapshots a user sees, and which one a restore takes."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.data.restores.restore import restore_volume
from skep.api.errors import Conflict, NotFound
from skep.api.types.data.restores import VolumeRestoreRequest
from skep.api.types.data.volume_steps import ListSnapshots
from skep.process.times import HOUR_NS, to_api_time
from tests.unit.manager.access.admission.harness import refused
from tests.unit.manager.data.restores.copies import choose
from tests.unit.manager.orchestrator.claims.world import app, volume


def test_time_selects_the_newest_snapshot_that_is_not_later(world) -> None:
    old, middle, new = (world.back_up("shop_pg", age_h=hours) for hours in (5, 3, 1))
    now_ns = world.env.store.now_ns()

    assert choose(world) == (new.ID, [])
    assert choose(world, At=middle.Time) == (middle.ID, [])
    assert choose(world, At=to_api_time(now_ns - 4 * HOUR_NS)) == (old.ID, [])
    with pytest.raises(NotFound, match="no backup that is old enough: the oldest is from"):
        choose(world, At=to_api_time(now_ns - 6 * HOUR_NS))


def test_age_counts_back_from_the_clusters_time(world) -> None:
    old, _ = (world.back_up("shop_pg", age_h=hours) for hours in (5, 1))
    wrong_time = to_api_time(world.env.store.now_ns() + 70 * HOUR_NS)
    request = VolumeRestoreRequest(Volume="shop_pg", At=wrong_time, Replace=True, DryRun=True)

    plan = world.call(restore_volume(world.env, world.leader.tunnels.open, request, 2 * HOUR_NS))

    assert [volume.Snapshot.ID for volume in plan.Volumes] == [old.ID]


def test_time_without_nanoseconds_includes_the_snapshot_that_it_was_copied_from(world) -> None:
    snapshot = world.back_up("shop_pg", Time="2020-01-01T00:00:00.123456789Z")

    assert choose(world, At="2020-01-01T00:00:00.123456+00:00") == (snapshot.ID, [])


def test_empty_snapshot_is_passed_over_with_a_warning_unless_named(world) -> None:
    good, empty = world.back_up("shop_pg", age_h=2), world.back_up("shop_pg", "")

    chosen, (warning,) = choose(world)

    assert (chosen, f"--snapshot {empty.ID[:8]}" in warning) == (good.ID, True)
    assert choose(world, Snapshot=empty.ID[:8])[0] == empty.ID


@pytest.mark.parametrize("counts", [{"FileCount": 2}, {"EntryCount": 1}])
def test_snapshot_of_only_empty_files_or_folders_is_restored(world, counts) -> None:
    world.back_up("shop_pg", age_h=2)
    markers = world.back_up("shop_pg", "", **counts)

    assert choose(world) == (markers.ID, [])


def test_snapshot_of_another_volume_is_not_found_by_its_id(world) -> None:
    other = world.back_up("shop_logs")

    with pytest.raises(NotFound, match="shop_pg has no snapshot"):
        choose(world, Snapshot=other.ID)


def test_snapshot_of_another_cluster_is_marked_and_taken_only_on_request(world) -> None:
    foreign = world.back_up("shop_pg", ClusterID="elsewhere")
    with pytest.raises(NotFound, match="--cluster elsewhere"):
        choose(world)
    own = world.back_up("shop_pg", age_h=9)

    assert [s.Cluster for s in world.list_snapshots().Snapshots] == ["", "elsewhere"]
    assert choose(world) == (own.ID, [])
    assert choose(world, Cluster="else")[0] == choose(world, Snapshot=foreign.ID)[0] == foreign.ID


def test_snapshot_of_a_restored_copy_of_the_cluster_is_passed_over(world) -> None:
    own = world.back_up("shop_pg", age_h=2)
    world.back_up("shop_pg", WriterID="drill")

    chosen, (warning,) = choose(world)

    assert (chosen, "a restored copy, or the original" in warning) == (own.ID, True)


def test_restored_cluster_takes_the_snapshots_of_its_original(world) -> None:
    inherited = world.back_up("shop_pg")
    world.change_cluster(lambda cluster: replace(cluster, backup_writer_id=""))

    assert choose(world) == (inherited.ID, [])


def test_unreadable_repository_is_a_failure_and_not_an_empty_list(world) -> None:
    world.nodes.errors[ListSnapshots] = "wrong password"

    (failure,) = world.list_snapshots().Failures

    assert failure.startswith("cannot read the repository backups: ")
    with pytest.raises(Conflict, match="wrong password"):
        choose(world)


def test_team_lists_only_its_own_snapshots_in_the_shared_repository(world) -> None:
    own = world.back_up("shop_pg")
    world.back_up("blog_pg")
    world.back_up("loose", Owner="")
    world.back_up("shop_pg", ClusterID="elsewhere")

    assert [s.ID for s in world.list_snapshots("alice").Snapshots] == [own.ID]
    assert len(world.list_snapshots("carol").Snapshots) == 4
    with pytest.raises(NotFound, match="volume blog_pg not found"):
        world.list_snapshots("alice", "blog_pg")


def test_volume_without_snapshots_is_told_from_an_unknown_name(world) -> None:
    world.run(app("db", volume("shop_pg")))

    assert world.list_snapshots(volume="shop_pg").Snapshots == []
    with pytest.raises(NotFound, match="shop_gp not found on any node, or in the repository"):
        world.list_snapshots(volume="shop_gp")


@pytest.mark.parametrize("fields", [{"Owner": "blog"}, {"ClusterID": "elsewhere"}])
def test_id_does_not_give_a_team_the_snapshot_of_another(world, fields) -> None:
    snapshot = world.back_up("shop_pg", **fields)

    with pytest.raises(NotFound):
        choose(world, user="alice", Snapshot=snapshot.ID, As="shop_stolen")


def test_team_restores_only_into_its_own_volumes(world) -> None:
    world.back_up("blog_pg")
    home = world.run(app("db", volume("shop_pg")))
    world.agents[home].disk.volumes.add("data")
    world.nodes.marks[home, "data"] = {"Owner": "shop"}
    world.report_all()

    for name in ("shop_pg", "shop_new", "uploads"):
        with refused("in the stack shop|only an administrator"):
            choose(world, "blog_pg", "bob", As=name)
    for node_id in world.agents:
        with pytest.raises(Conflict, match="another scope has a volume named data"):
            choose(world, "blog_pg", "bob", As="data", Node=node_id)
    assert world.restore("blog_pg", "bob", As="scratch").owner == "blog"


def test_team_restores_only_onto_its_own_nodes(world) -> None:
    world.back_up("shop_pg")
    world.apply(Nodes=["node.hostname==host-w3"])

    with pytest.raises(Conflict, match="of the scope shop exclude host-w1"):
        choose(world, user="alice", Node="w1")
    assert world.restore("shop_pg", "alice").target_node_id == "w3"


def test_role_that_only_operates_restores_nothing(world) -> None:
    world.back_up("shop_pg")

    assert len(world.list_snapshots("olga").Snapshots) == 1
    with pytest.raises(NotFound):
        choose(world, user="olga")


def test_snapshot_of_another_scopes_volume_with_the_same_name_is_not_taken(world) -> None:
    world.run(app("db", volume("shop_pg")))
    own = world.back_up("shop_pg", age_h=2)
    world.back_up("shop_pg", Owner="blog")

    assert choose(world) == (own.ID, [])
