"""A stack's canary waits for the other services of its release, and fails with them."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.core.release import ReleaseFailing
from manager.rollouts.operations import inspect_rollout
from manager.stacks.core.refusals import DeployInProgress
from manager.stacks.status import inspect_stack
from manager.state.core.transaction import Transaction
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.services import ServiceSpec, UpdateConfig
from skep.api.types.tasks import Placement, RestartPolicy
from tests.stateful.invariants import live_tasks
from tests.unit.manager.orchestrator.core.world import GLOBAL, replicas
from tests.unit.manager.stacks.harness import CANARY, EXIT_1, Shop, service, stack

ONE = replicas(1)
TIMED = CANARY | {"skep.rollout.steps": "25:40s,50:10m,100"}
OUT_OF_MEMORY = "task: non-zero exit (137): out of memory"
UNHEALTHY = "task: non-zero exit (137): unhealthy container"


@pytest.fixture(autouse=True)
def _use_newest_level(shop: Shop) -> None:
    shop.set_level(CompatibilityLevel.V0_4)


def release(image: str, *others: ServiceSpec, labels=CANARY, mode=ONE, **options):
    worker = service("worker", f"worker:{image}", mode, **options)
    return stack(service("web", image, labels=labels), worker, *others)


def start_canary(shop: Shop, *others: ServiceSpec, **options) -> None:
    shop.deploy(release("v1", *others, **options))
    shop.start(release("v2", *others, **options))
    shop.wait(15)


def assert_all_went_back(shop: Shop) -> None:
    assert shop.settle() is DeployState.ROLLED_BACK
    assert (set(shop.images["web"]), set(shop.images["worker"])) == ({"v1"}, {"worker:v1"})


@pytest.mark.slow_cases
@pytest.mark.parametrize("mode", [ONE, replicas(3), GLOBAL])
@pytest.mark.parametrize("error", [EXIT_1, UNHEALTHY])
def test_second_crash_aborts_the_canary_and_names_the_worker(shop: Shop, mode, error: str) -> None:
    shop.leader.tunnels.log = b"KeyError: 'price'\n"
    shop.plan_crashes("worker:v2", 30, error)
    start_canary(shop, labels=TIMED, mode=mode)

    shares = set()
    while shop.revision.State is DeployState.DEPLOYING:
        shares.add(inspect_rollout(shop.env, "shop_web").Share)
        shop.wait(1)

    assert_all_went_back(shop)
    reason = f"service shop_worker: its tasks keep failing: {error}"
    assert (shop.revision.Reason, shares) == (reason, {25})
    assert inspect_rollout(shop.env, "shop_web").Message == f"rollout aborted: {reason}"
    task = inspect_stack(shop.env, "shop").FailedTasks[0]
    assert (task.Name.split(".")[0], task.Log) == ("shop_worker", "KeyError: 'price'")


def test_first_kill_for_lack_of_memory_aborts_the_canary(shop: Shop) -> None:
    shop.plan_crashes("worker:v2", 300, OUT_OF_MEMORY)
    start_canary(shop)

    shop.wait(300)

    assert_all_went_back(shop)
    assert shop.revision.Reason == f"service shop_worker: a task failed: {OUT_OF_MEMORY}"


def test_crash_without_a_restart_aborts_the_canary(shop: Shop) -> None:
    start_canary(shop, restart=RestartPolicy(Condition="none"))

    shop.crash("worker")
    shop.wait(20)

    assert_all_went_back(shop)


def test_single_crash_holds_a_timed_step_for_a_minute(shop: Shop) -> None:
    start_canary(shop, labels=TIMED)

    shop.crash("worker")
    shop.wait(55)
    held = inspect_rollout(shop.env, "shop_web")
    shop.wait(10)

    assert held.Share == 25
    assert held.Message.endswith("(is held back by service shop_worker: a task failed: failed)")
    assert inspect_rollout(shop.env, "shop_web").Message.endswith("on revision 2: holding")
    assert inspect_rollout(shop.env, "shop_web").Share == 50


@pytest.mark.slow_cases
@pytest.mark.parametrize("command", [RolloutCommand.PROMOTE, RolloutCommand.PROMOTE_FULL])
def test_promotion_is_refused_until_the_worker_has_recovered(shop: Shop, command) -> None:
    start_canary(shop)
    shop.crash("worker")

    with pytest.raises(ReleaseFailing, match="held back by service shop_worker"):
        shop.control("web", command)
    shop.wait(61)
    shop.control("web", command)

    assert shop.settle() is DeployState.DEPLOYED


def test_bake_does_not_end_and_cannot_be_completed_after_a_crash(shop: Shop) -> None:
    start_canary(shop)
    shop.control("web", RolloutCommand.PROMOTE)
    shop.wait(2)

    shop.crash("worker")
    shop.wait(30)

    assert inspect_rollout(shop.env, "shop_web").State == "baking"
    with pytest.raises(ReleaseFailing):
        shop.control("web", RolloutCommand.COMPLETE)


def test_deploy_during_a_bake_is_refused_with_the_command_that_ends_it(shop: Shop) -> None:
    start_canary(shop)
    shop.control("web", RolloutCommand.PROMOTE)
    shop.wait(2)

    with pytest.raises(DeployInProgress, match="`skep rollout complete shop_web`"):
        shop.start(release("v3"))


def test_aborted_canary_takes_the_worker_back(shop: Shop) -> None:
    start_canary(shop)
    assert shop.images["worker"] == ["worker:v2"]

    shop.control("web", RolloutCommand.ABORT)

    assert_all_went_back(shop)


def test_failed_canary_of_a_worker_holds_the_web_canary(shop: Shop) -> None:
    labels = CANARY | {"skep.rollout.on-fail": "pause"}
    shop.plan_crashes("job:v2", 10)
    shop.deploy(release("v1", service("job", "job:v1", labels=labels)))
    shop.start(release("v2", service("job", "job:v2", labels=labels)))
    shop.wait(30)

    with pytest.raises(ReleaseFailing, match="service shop_job: its rollout has failed"):
        shop.control("web", RolloutCommand.PROMOTE)


def test_max_failure_ratio_tolerates_a_crashing_slot(shop: Shop) -> None:
    start_canary(shop, mode=replicas(4), update=UpdateConfig(Parallelism=0, MaxFailureRatio=0.25))

    for _ in range(2):
        shop.crash("worker")
        shop.wait(7)
    shop.wait(20)
    shop.control("web", RolloutCommand.PROMOTE)

    assert shop.settle() is DeployState.DEPLOYED


@pytest.mark.parametrize(("ratio", "state"), [(0.25, "paused"), (0.2, "rolled_back")])
def test_max_failure_ratio_tolerates_a_crash_loop(shop: Shop, ratio: float, state: str) -> None:
    start_canary(shop, mode=replicas(4), update=UpdateConfig(Parallelism=0, MaxFailureRatio=ratio))

    for _ in range(4):
        shop.crash("worker")
        shop.wait(25)

    assert shop.revision.State == state


def test_crashes_count_without_a_task_history_and_after_a_change_of_leader(shop: Shop) -> None:
    def keep_no_history(tx: Transaction) -> None:
        (cluster,) = tx.clusters
        settings = replace(cluster.spec.Orchestration, TaskHistoryRetentionLimit=0)
        tx.clusters.update(replace(cluster, spec=replace(cluster.spec, Orchestration=settings)))

    shop.call(shop.env.store.update(keep_no_history))
    shop.plan_crashes("worker:v2", 30)
    start_canary(shop)
    shop.replace_leader(1, from_snapshot=True)

    shop.wait(60)

    assert_all_went_back(shop)


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("old_error", "state"), [(EXIT_1, DeployState.PAUSED), (UNHEALTHY, DeployState.ROLLED_BACK)]
)
def test_crash_loop_of_the_old_release_excuses_only_its_own_error(
    shop: Shop, old_error: str, state: DeployState
) -> None:
    shop.plan_crashes("worker:v1", 30, old_error)
    shop.plan_crashes("worker:v2", 30)
    shop.deploy(release("v1"))
    shop.wait(100)

    shop.start(release("v2"))
    shop.wait(300)

    assert shop.revision.State is state


def test_failed_release_does_not_excuse_its_second_deploy(shop: Shop) -> None:
    shop.plan_crashes("worker:v2", 30)
    start_canary(shop)
    shop.wait(70)
    assert_all_went_back(shop)

    shop.start(release("v2"))
    shop.wait(90)

    assert_all_went_back(shop)


def test_crashes_of_an_unchanged_worker_do_not_count(shop: Shop) -> None:
    shop.deploy(release("v1", service("mail", mode=ONE)))
    shop.deploy(release("v2", service("mail", mode=replicas(2))))

    for _ in range(2):
        shop.crash("mail")
        shop.wait(20)
    shop.control("web", RolloutCommand.PROMOTE)

    assert shop.settle() is DeployState.DEPLOYED


def test_drains_and_lost_nodes_of_the_worker_do_not_count(shop: Shop) -> None:
    start_canary(shop)

    lost = live_tasks(shop.view, shop.get("worker"))[0].node_id
    shop.cut_off(lost, loses_power=True)
    shop.wait(40)
    shop.reconnect(lost)
    shop.wait(5)
    drained = live_tasks(shop.view, shop.get("worker"))[0].node_id
    shop.call(
        shop.leader.change_node(
            drained, lambda node: replace(node, spec=replace(node.spec, Availability="drain"))
        )
    )
    shop.wait(20)
    shop.control("web", RolloutCommand.PROMOTE)

    assert shop.settle() is DeployState.DEPLOYED


def test_crashes_while_the_node_of_the_database_is_lost_do_not_count(shop: Shop) -> None:
    database = service("db", mode=ONE, Placement=Placement(Constraints=["node.id==w1"]))
    start_canary(shop, database, Placement=Placement(Constraints=["node.id!=w1"]))

    shop.cut_off("w1", loses_power=False)
    for _ in range(6):
        shop.crash("worker")
        shop.wait(12)
    shop.reconnect("w1")
    shop.wait(100)

    assert shop.revision.State is DeployState.PAUSED


def test_level_0_3_promotes_past_a_worker_that_has_crashed_twice(shop: Shop) -> None:
    shop.set_level(CompatibilityLevel.V0_3)
    start_canary(shop)

    for _ in range(2):
        shop.crash("worker")
        shop.wait(20)
    shop.control("web", RolloutCommand.PROMOTE)

    assert shop.settle() is DeployState.DEPLOYED
