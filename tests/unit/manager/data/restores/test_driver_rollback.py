"""A restore goes back to the old data if its services fail on the restored data."""

import pytest
from msgspec.structs import replace

from manager.data.listing.core.prune import plan_prune
from manager.data.operations.core.machine import request_cancellation
from manager.data.operations.queries import inspect_operation
from manager.data.status.core.problems import list_problems
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.data.node_volumes import ReportedVolume
from skep.api.types.data.volume_listing import CopyOutcome, CopyPruneRequest, MeasuredVolume
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.types.tasks import RestartCondition, RestartPolicy
from tests.unit.manager.data.restores.world import FETCH_S, find_other
from tests.unit.manager.orchestrator.claims.world import app, get_homes, list_running_nodes, volume

NAMES = ["shop_pg", "shop_wal"]
PG, WAL = volume("shop_pg"), volume("shop_wal", "/wal")
OLD = dict.fromkeys(NAMES, "live")
FAILED = {f"{name}.failed": "damaged" for name in NAMES}


@pytest.fixture(autouse=True)
def damaged_backup(world):
    for name in NAMES:
        world.back_up(name, "damaged", SetID="set", SetVolumes=NAMES)
    for node_id, agent in world.agents.items():
        key = node_id, "shop_pg"
        agent._crashes = lambda image, key=key: (
            image == "v1" and world.nodes.data.get(key) == "damaged"
        )


@pytest.fixture
def home(world):
    return world.run(app("db", PG, WAL))


def wait_for(world, plan, phase, *, is_rolling_back):
    for _ in range(20_000):
        operation = world.view.volume_operations.require(plan.OperationID)
        if (operation.phase, bool(operation.rollback_cause)) == (phase, is_rolling_back):
            return
        world.wait(0.1)
    raise AssertionError(operation)


def judge_copies(world, home):
    volumes = [
        MeasuredVolume(Volume=ReportedVolume(Name=v.name, Owner=v.owner, CopyOf=v.copy_of))
        for v in world.view.node_volumes.by(node=home)
    ]
    verdicts = plan_prune(world.view, {home: volumes}, CopyPruneRequest(), world.env.store.now_ns())
    return {verdict.Outcome for verdict in verdicts}


def break_service(world, name, image):
    world.plan_crashes(image, 1)
    world.crash(name)
    world.wait(20)


@pytest.mark.parametrize("condition", [RestartCondition.ANY, RestartCondition.NONE])
def test_service_returns_to_its_old_data(world, condition):
    spec = app("db", PG, WAL)
    template = replace(spec.TaskTemplate, RestartPolicy=RestartPolicy(Condition=condition))
    home = world.run(replace(spec, TaskTemplate=template))

    operation = world.restore("shop_pg", Replace=True)

    assert operation.phase is Phase.FAILED
    assert operation.message.endswith(f"; the old data is back on host-{home}")
    task_id = operation.message.partition("`skep service logs --tail 20 ")[2].partition("`")[0]
    assert bool(task_id) == (task_id in world.view.tasks) == (condition is RestartCondition.ANY)
    assert (world.read(home), list_running_nodes(world, "db")) == (OLD | FAILED, [home])
    assert [".failed-" in note for note in operation.notes] == [True, True]


def test_older_level_restores_matching_volumes_in_turn(world, home):
    world.set_level(CompatibilityLevel.V0_4)
    data = world.nodes.data
    world.agents[home]._crashes = lambda _: data[home, "shop_pg"] != data[home, "shop_wal"]

    first, second = (world.restore(name, Replace=True) for name in NAMES)

    assert (first.phase, second.phase) == (Phase.FAILED, Phase.COMPLETED)
    assert "stays, since the cluster's compatibility level is below 0.5.0" in first.notes[-1]
    assert [data[home, name] for name in NAMES] == ["damaged", "damaged"]


@pytest.mark.parametrize("rolls_back", [True, False])
def test_wait_for_a_health_check_says_whether_a_rollback_may_follow(
    world, home, rolls_back, monkeypatch
):
    monkeypatch.setattr("tests.stateful.agent._START_S", 3600)
    plan = world.start_restore("shop_pg", Replace=True, NoRollback=not rolls_back)
    wait_for(world, plan, Phase.STARTING, is_rolling_back=False)
    world.wait(20)

    message = inspect_operation(world.env, plan.OperationID).Message

    assert ("rolls back unless healthy within 10 minutes" in message) == rolls_back


def test_service_returns_to_its_old_node(world, home):
    world.restore("shop_pg", Replace=True, Node=find_other(home))

    assert (world.read(home), world.read(find_other(home))) == (OLD, FAILED)
    assert list_running_nodes(world, "db") == [home]


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    "phase", [Phase.PREPARING, Phase.STOPPING, Phase.FINISHING, Phase.STARTING]
)
def test_new_leader_finishes_the_rollback(world, home, phase):
    world.nodes.step_s = 0.2
    plan = world.start_restore("shop_pg", Replace=True)
    wait_for(world, plan, phase, is_rolling_back=True)

    world.replace_leader()

    assert world.finish(plan).phase is Phase.FAILED
    assert (world.read(home), list_running_nodes(world, "db")) == (OLD | FAILED, [home])


def test_failed_install_of_one_volume_takes_back_the_others(world, home):
    world.nodes.refused_install = "shop_wal"

    operation = world.restore("shop_pg", Replace=True)

    assert operation.message.endswith(f"disk error; the old data is back on host-{home}")
    assert world.read(home) == OLD | {"shop_pg.failed": "damaged"}


@pytest.fixture
def blocked(world, home):
    """Return the plan of a restore whose rollback has installed only one of its two volumes."""
    plan = world.start_restore("shop_pg", Replace=True)
    wait_for(world, plan, Phase.STARTING, is_rolling_back=False)
    world.nodes.refused_install = "shop_wal"
    world.wait(120)
    return plan


def test_tasks_stay_stopped_until_a_rollback_has_installed_the_whole_set(world, home, blocked):
    assert list_running_nodes(world, "db") == []

    world.nodes.refused_install = ""
    world.finish(blocked)

    assert (world.read(home), list_running_nodes(world, "db")) == (OLD | FAILED, [home])


@pytest.mark.slow
def test_status_does_not_advise_a_start_on_mixed_data(world, blocked):
    world.wait(120)

    advice = {f.Reason: f.Command for f in list_problems(world.view, world.env.store.now_ns())}

    assert advice["operation-stuck"] == "skep volume operations"


def test_blocked_rollback_can_be_cancelled(world, blocked):
    def cancel(tx):
        operation = tx.volume_operations.require(blocked.OperationID)
        tx.volume_operations.update(request_cancellation(tx, operation))

    world.call(world.env.store.update(cancel))

    assert "the rollback has failed too: it was cancelled" in world.finish(blocked).message


def test_service_that_was_broken_before_keeps_the_restored_data(world, home):
    break_service(world, "db", "v1")

    operation = world.restore("shop_pg", Replace=True)

    assert world.read(home)["shop_pg"] == "damaged"
    assert "did not work on the old data either" in operation.notes[-1]
    assert f"--from-copy shop_pg.replaced-{operation.id[:8]} " in operation.notes[-1]


@pytest.mark.slow_cases
@pytest.mark.parametrize(("image", "expected"), [("v1", "live"), ("v2", "damaged")])
def test_only_the_services_that_worked_before_decide(world, image, expected):
    reader = app("reader", volume("shop_pg", ReadOnly=True), image="v3")
    home = world.run(app("db", PG, WAL, image=image), reader)
    break_service(world, "reader", "v3")

    world.restore("shop_pg", Replace=True)

    assert world.read(home)["shop_pg"] == expected


def test_restored_data_stays_if_the_old_node_is_lost(world, home):
    plan = world.start_restore("shop_pg", Replace=True, Node=find_other(home))
    wait_for(world, plan, Phase.STARTING, is_rolling_back=False)
    world.lose(home)

    assert world.finish(plan).phase is Phase.FAILED
    assert get_homes(world) == dict.fromkeys(NAMES, find_other(home))


@pytest.mark.slow
def test_prune_spares_the_old_data_until_the_service_is_healthy(world, home):
    world.restore("shop_pg", Replace=True, NoRollback=True)
    assert (world.read(home)["shop_pg"], judge_copies(world, home)) == (
        "damaged",
        {CopyOutcome.SPARED},
    )

    world.nodes.data[home, "shop_pg"] = "repaired"
    world.wait(120)

    assert judge_copies(world, home) == {CopyOutcome.REMOVABLE}


@pytest.mark.slow
def test_single_crash_before_the_stop_does_not_prevent_the_rollback(world, home):
    plan = world.start_restore("shop_pg", Replace=True)
    world.wait(2 * FETCH_S - 1)
    world.crash("db")

    world.finish(plan)

    assert world.read(home) == OLD | FAILED


def test_older_level_prunes_the_old_data_of_a_service_that_is_not_healthy(world, home):
    world.set_level(CompatibilityLevel.V0_4)

    assert world.restore("shop_pg", Replace=True).phase is Phase.FAILED

    assert judge_copies(world, home) == {CopyOutcome.REMOVABLE}
