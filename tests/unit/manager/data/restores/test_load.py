"""The one-off task that loads a dump."""

from __future__ import annotations

import pytest

from manager.data.operations.queries import inspect_operation
from manager.data.restores.core.load_script import IMAGE_WRITES, describe_lost_writes
from manager.state.queries.targets import is_target
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Conflict
from skep.api.recipes.declared import IMAGE_OPTIONS_LABEL
from skep.api.recipes.inventory import COMPARED, DIFFERENCE, NOT_COMPARED, PERMITS_DIFFERENCES
from skep.api.types.cluster.runs import LEASE_S
from skep.api.types.containers import Mount, VolumeOptions
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.types.data.volume_steps import FetchSnapshot
from skep.api.types.tasks import TaskState
from tests.unit.manager.access.admission.harness import refused
from tests.unit.manager.data.restores.world import DUMP_LABELS, FETCH_S, end
from tests.unit.manager.orchestrator.claims.world import app, get_homes, volume

PG = volume("shop_pg")
IMAGE = "postgres"
REPOSITORY = {
    key: value for key, value in DUMP_LABELS.items() if not key.endswith(("dump", "load"))
}


def run_database(world, *mounts, labels=DUMP_LABELS):
    world.back_up("shop_pg", IsDump=True)
    return world.run(app("db", PG, *mounts, image=IMAGE, labels=labels, networks=("net",)))


def start_load(world, **fields):
    plan = world.start_restore("shop_pg", **fields)
    world.wait(FETCH_S + 2)
    (task,) = world.view.tasks.by(one_off=world.get("db").id)
    return plan, task


def test_task_has_neither_the_data_nor_the_networks_of_its_service(world) -> None:
    folder = Mount(Type="bind", Source="/srv/wal", Target="/wal")
    home = run_database(world, volume("shop_cache", "/cache", "cache"), folder)
    homes = get_homes(world)

    plan, task = start_load(world, Replace=True)

    prefix = f"skep-staging-{plan.OperationID}"
    assert world.agents[home].containers[task.id].volumes == {
        f"{prefix}-0": True,
        f"{prefix}-1": False,
    }
    assert [m.Target for m in task.spec.ContainerSpec.Mounts if not m.ReadOnly] == ["/data"]
    assert [network.network_id for network in task.networks] == ["bridge"]
    assert (task.status.State, is_target(task), get_homes(world)) == (
        TaskState.RUNNING,
        False,
        homes,
    )


def test_load_outlasts_its_lease_and_a_leader_and_is_not_repeated(world) -> None:
    home = run_database(world)
    plan, task = start_load(world, Replace=True)
    world.wait(2 * LEASE_S)
    world.replace_leader()
    world.wait(2 * LEASE_S)

    end(world, task, TaskState.COMPLETE)

    assert world.finish(plan).phase is Phase.COMPLETED
    assert (world.read(home)["shop_pg"], world.nodes.taken.count(FetchSnapshot)) == ("loaded", 1)
    assert task.id not in world.view.tasks


def test_failed_load_shows_its_output_and_leaves_the_service(world) -> None:
    home = run_database(world)
    before, data = world.list_task_ids("db"), world.read(home)
    plan, task = start_load(world, Replace=True)
    world.nodes.log = b"ERROR: \x1b[2Jsyntax\n"

    end(world, task, TaskState.FAILED)

    assert world.finish(plan).message.startswith("the command of skep.backup.load has failed")
    assert inspect_operation(world.env, plan.OperationID).Output == ["ERROR: [2Jsyntax"]
    assert (world.list_task_ids("db"), world.read(home)) == (before, data)


def test_load_of_a_recipe_asks_for_the_images_options_and_names_a_remedy(world) -> None:
    run_database(world, labels={**REPOSITORY, "skep.database": "redis"})
    plan, task = start_load(world, Replace=True)

    end(world, task, TaskState.FAILED)

    assert IMAGE_OPTIONS_LABEL in task.service_labels
    assert "--raw" in world.finish(plan).message


def test_failed_load_of_a_recipe_names_the_recipe_and_its_path(world) -> None:
    sqlite = {"skep.database": "sqlite", "skep.database.path": "/data/typo.db"}
    run_database(world, labels=REPOSITORY | sqlite)
    plan, task = start_load(world, Replace=True)

    end(world, task, TaskState.FAILED)

    message = world.finish(plan).message
    assert message.startswith("the load of the SQLite recipe has failed")
    assert "skep.database.path" in message


@pytest.mark.parametrize(
    ("log", "note"),
    [
        (f"{COMPARED}all match", "shop_pg was compared: all match"),
        (f"{NOT_COMPARED}it is old", "shop_pg was not compared: it is old"),
        ("", "shop_pg was not compared: its load has reported no comparison"),
        (f"{DIFFERENCE}a", "warning: shop_pg: the loaded data differs from its dump (a)"),
    ],
)
def test_restore_says_whether_its_load_was_compared(world, log, note) -> None:
    run_database(world)
    plan, task = start_load(world, Replace=True)
    world.nodes.log = f"{log}\n".encode()

    end(world, task, TaskState.COMPLETE)

    assert world.finish(plan).notes[0] == note


def test_failed_restore_names_the_differences(world) -> None:
    run_database(world)
    plan, task = start_load(world, Replace=True)
    world.nodes.log = f"{DIFFERENCE}table a: missing\n{DIFFERENCE}table b: missing\n".encode()

    end(world, task, TaskState.FAILED)

    assert "(table a: missing; table b: missing); `skep" in world.finish(plan).message


@pytest.mark.parametrize("is_forced", [False, True])
def test_only_restore_without_rollback_permits_differences(world, is_forced) -> None:
    run_database(world)

    _, task = start_load(world, Replace=True, NoRollback=is_forced)

    assert (f"{PERMITS_DIFFERENCES}=true" in task.spec.ContainerSpec.Command[2]) == is_forced


def test_own_load_gets_only_the_services_command(world) -> None:
    run_database(world, labels={**DUMP_LABELS, "skep.database": "redis"})

    assert IMAGE_OPTIONS_LABEL not in start_load(world, Replace=True)[1].service_labels


def test_load_whose_task_is_removed_counts_as_interrupted(world) -> None:
    run_database(world)
    plan, task = start_load(world, Replace=True)

    world.call(world.env.store.update(lambda tx: tx.tasks.remove(task.id)))

    assert world.finish(plan).message.startswith("the command of skep.backup.load was interrupted")


def test_service_of_the_snapshot_loads_a_volume_that_has_none_yet(world) -> None:
    run_database(world)

    plan = world.start_restore("shop_pg", As="staging_pg", DryRun=True)

    assert plan.Volumes[0].LoadedBy == "shop_db"
    assert "gets the users and passwords" in plan.Warnings[0]


def test_dump_without_a_load_command_is_refused_but_available_as_a_file(world) -> None:
    world.back_up("shop_pg", "the dump", IsDump=True)

    with pytest.raises(Conflict, match="`skep volume restore shop_pg --raw --as NAME`"):
        world.start_restore("shop_pg")
    operation = world.restore("shop_pg", Raw=True, As="shop_file")

    assert world.read(operation.target_node_id) == {"shop_file": "the dump"}


def test_load_needs_the_entitlements_of_its_service(world) -> None:
    run_database(world, Mount(Type="bind", Source="/etc", Target="/host", ReadOnly=True))

    with refused("entitlement"):
        world.start_restore("shop_pg", "alice", Replace=True)


def test_restore_warns_of_a_write_to_a_volume_that_the_load_does_not_replace(world) -> None:
    world.back_up("shop_pg", IsDump=True)
    options = VolumeOptions(Labels=DUMP_LABELS)
    rows = Mount(Type="volume", Source="shop_pg", Target="/data", VolumeOptions=options)
    world.run(app("db", rows, volume("shop_logs", "/logs"), volume("shop_up", "/up")))
    plan, task = start_load(world, As="shop_copy")
    world.nodes.log = describe_lost_writes("/logs").encode()

    end(world, task, TaskState.COMPLETE)

    assert world.finish(plan).notes[1:] == [f"warning: {describe_lost_writes('/logs')}"]


@pytest.mark.parametrize("level", [CompatibilityLevel.V0_4, CompatibilityLevel.V0_5])
def test_only_the_newer_level_fails_a_load_that_writes_below_its_volume(world, level) -> None:
    run_database(world)
    world.set_level(level)

    _, task = start_load(world, Replace=True)

    script = task.spec.ContainerSpec.Command[2]
    assert (f'fail "{IMAGE_WRITES}"' in script) == (level is CompatibilityLevel.V0_5)


def test_older_level_warns_of_writes_to_a_volume_of_the_image(world) -> None:
    run_database(world)
    world.set_level(CompatibilityLevel.V0_4)
    plan, task = start_load(world, Replace=True)
    world.nodes.log = f"loading\n{IMAGE_WRITES} /data/logs".encode()

    end(world, task, TaskState.COMPLETE)

    assert f"warning: {IMAGE_WRITES} /data/logs" in world.finish(plan).notes
