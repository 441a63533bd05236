"""Nothing is chosen from a listing that may lack the right snapshot."""

import pytest

from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Conflict
from tests.unit.manager.data.restores.copies import choose, record
from tests.unit.manager.orchestrator.claims.world import app, get_homes, volume


def downgrade(world, node_ids):
    for node_id in node_ids:
        world.agents[node_id].wire_version = 3
        world.agents[node_id].connect(world.leader)
    world.wait(1)


def test_partial_listing_is_shown_as_a_failure_and_serves_only_a_named_snapshot(world):
    monday = world.back_up("shop_pg")
    world.nodes.listing_problem = "incomplete"
    problems = ["the repository backups: incomplete"]

    listing = world.list_snapshots()

    assert ([s.ID for s in listing.Snapshots], listing.Failures) == ([monday.ID], problems)
    assert choose(world, Snapshot=monday.ID) == (monday.ID, problems)
    with pytest.raises(Conflict, match="name it with --snapshot"):
        choose(world)


def test_recovery_takes_nothing_from_a_partial_listing(world):
    home = world.run(app("db", volume("shop_pg")))
    world.back_up("shop_pg")
    world.nodes.listing_problem = "incomplete"
    world.lose(home)

    (plan,) = world.recover(home).Groups

    assert "cannot be listed: the repository backups: incomplete" in plan.Problems[0]
    assert get_homes(world)["shop_pg"] == home


def test_missing_last_good_backup_gets_a_warning_if_it_would_have_been_chosen(world):
    monday, tuesday = world.back_up("shop_pg", age_h=3), world.back_up("shop_pg", age_h=2)
    record(world, tuesday)
    world.nodes.snapshots.remove(tuesday)

    _, (warning,) = choose(world)

    assert f"{tuesday.ID[:8]}, is missing" in warning
    assert choose(world, At=monday.Time) == (monday.ID, [])
    wednesday = world.back_up("shop_pg", ID="c" * 64)
    assert choose(world) == (wednesday.ID, [])


def test_old_node_lists_only_as_a_last_resort_and_proves_only_the_last_good_backup(world):
    monday = world.back_up("shop_pg")
    *others, last = world.agents
    downgrade(world, others)
    assert choose(world) == (monday.ID, [])

    downgrade(world, [last])

    with pytest.raises(Conflict, match="list of snapshots may be incomplete"):
        choose(world)
    record(world, monday)
    assert choose(world) == (monday.ID, [])


def test_snapshot_from_a_wrong_clock_does_not_displace_a_later_backup(world):
    home = world.run(app("db", volume("shop_pg")))
    record(world, postdated := world.back_up("shop_pg", age_h=-72))
    subject = f"the snapshot {postdated.ID[:8]} is dated in the future"
    assert choose(world) == (postdated.ID, [f"{subject}: its age is unknown"])

    record(world, later := world.back_up("shop_pg"))

    assert choose(world) == (later.ID, [f"{subject}, and was skipped"])
    world.lose(home)
    assert [v.Snapshot.ID for v in world.recover(home).Groups[0].Volumes] == [later.ID]


def test_older_level_restores_and_recovers_from_a_partial_listing_with_a_warning(world):
    home = world.run(app("db", volume("shop_pg")))
    monday = world.back_up("shop_pg")
    world.set_level(CompatibilityLevel.V0_4)
    world.nodes.listing_problem = "incomplete"
    problems = ["the repository backups: incomplete"]

    restore = world.start_restore("shop_pg", Replace=True, DryRun=True)
    world.lose(home)
    recovery = world.recover(home)

    assert [plan.Volumes[0].Snapshot.ID for plan in (restore, *recovery.Groups)] == [monday.ID] * 2
    assert restore.Warnings == recovery.Warnings == problems


def test_older_level_trusts_the_listing_of_an_old_node(world):
    monday = world.back_up("shop_pg")
    world.set_level(CompatibilityLevel.V0_4)

    downgrade(world, world.agents)

    assert choose(world) == (monday.ID, [])
