"""When trials start by themselves."""

import pytest
from msgspec.structs import replace

from manager.data.restores.snapshots import list_snapshots
from manager.data.status.core.proof_inputs import find_proven_ns
from manager.state.refs import get_cluster
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.data import volume_steps as steps
from skep.api.types.nodes import NodeAvailability
from skep.api.types.tasks import TaskState
from tests.unit.manager.data.trials.world import FAILED, plan_restore
from tests.unit.manager.orchestrator.claims.world import change_node_spec


def test_first_backup_is_tried_at_once_and_then_the_last_one_each_week(world):
    world.run()
    world.wait(60)
    world.back_up("shop_rows")
    world.wait(60)
    assert len(world.trials) == 1

    world.skip_days(7)

    assert [trial.phase for trial in world.trials] == ["completed"] * 2
    assert [s.Snapshot for s in world.list_taken(steps.FetchSnapshot)] == world.restic.snapshots


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("level", "values", "count"),
    [
        ("0.4.0", {}, 0),
        ("0.4.0", {"trial": "@daily"}, 1),
        ("0.5.0", {"trial": "off"}, 0),
        ("0.5.0", {"schedule": "off"}, 0),
        ("0.5.0", {"schedule": "off", "on_deploy": "true"}, 1),
    ],
)
def test_trials_are_the_default_for_automatic_backups_from_level_0_5(world, level, values, count):
    def set_level(tx):
        cluster = get_cluster(tx.clusters)
        tx.clusters.update(replace(cluster, compatibility_level=CompatibilityLevel(level)))

    world.call(world.env.store.update(set_level))

    world.run(**values)
    world.wait(60)

    assert len(world.trials) == count


def test_failed_trial_is_retried_at_growing_intervals(world):
    world.errors[steps.FetchSnapshot] = steps.StepEvent(Error="a pack is damaged")
    world.run()
    counts = []

    for minutes in (0, 10, 10, 30):
        world.skip_days(minutes / 1440)
        counts.append(len(world.trials))

    assert counts == [1, 2, 2, 3]


def test_trial_that_keeps_finding_no_node_is_reported(world):
    world.run(options={"on": "==host-w1"})
    change_node_spec(world, "w1", Availability=NodeAvailability.PAUSE)
    problems = []

    for minutes in (0, 10, 40):
        world.skip_days(minutes / 1440)
        problems.append(world.problems)

    assert problems == [[], [], [("warning", "backup-unproven")]]


def prove_dump(world):
    world.run(dump="dump", load="load")
    world.end_task(TaskState.COMPLETE)
    world.wait(60)
    assert [trial.phase for trial in world.trials] == ["completed"]


def test_proven_backup_is_tried_again_with_a_new_load_command(world):
    prove_dump(world)

    world.run(dump="dump", load="broken")
    world.end_task(TaskState.FAILED)
    world.wait(60)

    assert (len(world.trials), world.problems) == (2, FAILED)


def test_failed_trial_is_repeated_at_once_with_a_new_load_command(world):
    world.run(dump="dump", load="broken")
    world.end_task(TaskState.FAILED)
    world.wait(60)
    assert (len(world.trials), world.problems) == (1, FAILED)

    world.run(dump="dump", load="load")
    world.end_task(TaskState.COMPLETE)
    world.wait(60)

    assert (len(world.trials), world.problems) == (2, [])


def test_proven_backup_is_tried_again_after_a_restore_could_not_load_a_dump(world):
    prove_dump(world)

    plan_restore(world)
    world.end_task(TaskState.FAILED)
    assert world.record("shop_rows").trial.proven_ns == 0
    world.end_task(TaskState.FAILED)
    world.wait(60)

    assert (len(world.trials), world.problems) == (2, FAILED)


@pytest.mark.parametrize(("image", "count"), [("mariadb", 2), ("app", 1)])
def test_only_a_databases_new_image_ends_the_proof(world, image, count):
    world.run(image=f"{image}:1")
    world.wait(60)

    world.run(image=f"{image}:1.1")
    world.wait(120)

    assert [trial.phase for trial in world.trials] == ["completed"] * count


def test_trial_does_not_prove_a_load_command_that_came_after_its_start(world):
    world.run(dump="dump", load="load", trial="off")
    world.start_trial()
    world.wait_for_task()

    world.run(dump="dump", load="broken", trial="off")
    world.end_task(TaskState.COMPLETE)
    world.wait(60)

    assert [trial.phase for trial in world.trials] == ["completed"]
    assert find_proven_ns(world.view, world.record("shop_rows")) == 0
    listing = world.call(list_snapshots(world.env, world.leader.tunnels.open, "", ""))
    assert {snapshot.IsProven for snapshot in listing.Snapshots} == {False}
