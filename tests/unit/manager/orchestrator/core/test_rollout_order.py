"""A client's rollout does not pass the new version of a service that it depends on."""

import pytest
from msgspec.structs import replace

from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.operations import inspect_rollout
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Conflict
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.services import UpdateConfig
from skep.client.core.promotion import select_promotions
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.core.dependencies import (
    KEY,
    START_S,
    db,
    deploy_first,
    list_serving,
    set_image,
    web,
)
from tests.unit.manager.orchestrator.core.world import GLOBAL, replicas
from tests.unit.manager.stacks.databases import rotate
from tests.unit.manager.stacks.harness import Shop, stack

PAST_DEADLINES_S = 700
BLUE_GREEN = {"skep.rollout.strategy": "blue-green", "skep.rollout.bake": "5s"}


@pytest.fixture
def shop():
    cluster = Shop()
    yield cluster
    cluster.close()


def canary(steps, bake="5s", **labels):
    options = {"strategy": "canary", "steps": steps, "bake": bake, **labels}
    return {f"skep.rollout.{name.replace('_', '-')}": text for name, text in options.items()}


def release(version, db_labels, web_labels, **web_options):
    return db(version, labels=db_labels), web(version, labels=web_labels, **web_options)


def start(shop, db_labels, web_labels, **web_options):
    deploy_first(shop, *release(1, db_labels, web_labels, **web_options))
    shop.start(stack(*release(2, db_labels, web_labels, **web_options)))


def start_without_deploy(shop, db_labels, web_labels, order=("db", "web")):
    deploy_first(shop, *release(1, db_labels, web_labels))
    for name in order:
        set_image(shop, name, f"{name}:2")
        shop.wait(1)
    shop.wait(START_S + 15)


def inspect(shop, name="web"):
    return inspect_rollout(shop.env, f"shop_{name}")


def get_share(shop, name):
    rollout = inspect(shop, name)
    return 100 if rollout.State == "completed" else rollout.Share


@pytest.mark.slow_cases
@pytest.mark.parametrize("labels", [canary("20:1s,60:1s,100"), BLUE_GREEN])
def test_client_never_has_a_larger_share_and_completes_last(shop, labels):
    start(shop, canary("10:30s,50:30s,100", "60s"), labels)
    shop.wait(5)

    while not shop.revision.State.is_final:
        assert get_share(shop, "web") <= get_share(shop, "db")
        assert inspect(shop).State != "completed" or inspect(shop, "db").State == "completed"
        if inspect(shop).State == "paused":
            shop.control("web", RolloutCommand.PROMOTE)
        shop.wait(0.5)

    assert shop.revision.State is DeployState.DEPLOYED


@pytest.mark.slow
def test_deploy_pauses_with_the_dependency_and_keeps_the_clients_own_gate(shop):
    start(shop, canary("10:pause,100"), canary("25:pause,100"))

    shop.wait(PAST_DEADLINES_S)

    assert (shop.revision.State, inspect(shop).Share) == (DeployState.PAUSED, 0)
    assert inspect(shop).Message.endswith("waits for the rollout of db to reach 25 %)")
    shop.control("db", RolloutCommand.PROMOTE)
    shop.wait(30)
    assert (shop.revision.State, inspect(shop).Share) == (DeployState.PAUSED, 25)
    shop.control("web", RolloutCommand.PROMOTE)
    assert shop.settle() is DeployState.DEPLOYED


def test_full_promotion_includes_a_rollout_that_waits(shop):
    start(shop, canary("10:pause,100"), canary("25:pause,100"))
    shop.settle()
    rollouts = [inspect(shop, "db"), inspect(shop)]

    assert select_promotions("shop", rollouts, [], is_full=False) == rollouts[:1]
    assert select_promotions("shop", rollouts, [], is_full=True) == rollouts[::-1]
    for name in ("web", "db"):
        shop.control(name, RolloutCommand.PROMOTE_FULL)
    assert shop.settle() is DeployState.DEPLOYED


def test_promotion_of_the_client_alone_waits(shop):
    start(shop, canary("25:pause,100"), canary("25:pause,100"))
    shop.settle()

    shop.control("web", RolloutCommand.PROMOTE)

    shop.wait(30)
    assert (shop.revision.State, inspect(shop).Share) == (DeployState.PAUSED, 25)


def test_client_cannot_be_completed_while_the_dependency_bakes(shop):
    start(shop, canary("100", "10m"), canary("100", "10m"))
    shop.wait(START_S + 15)

    with pytest.raises(Conflict, match="waits for the rollout of db to complete"):
        shop.control("web", RolloutCommand.COMPLETE)
    for name in ("db", "web"):
        shop.control(name, RolloutCommand.COMPLETE)

    assert shop.settle() is DeployState.DEPLOYED


def test_global_canary_takes_no_further_nodes_while_it_waits(shop):
    start(shop, canary("50:pause,100"), canary("50:1s,100"), mode=GLOBAL)

    assert shop.settle() is DeployState.PAUSED
    shop.wait(30)

    assert (inspect(shop).Share, list_serving(shop, "web")) == (50, {"web:1", "web:2"})
    shop.control("db", RolloutCommand.PROMOTE)
    assert shop.settle() is DeployState.DEPLOYED


@pytest.mark.parametrize("steps", ["25:pause,100", "0:pause,100"])
def test_wait_for_a_rolling_update_does_not_use_up_the_deadline(shop, steps):
    start(shop, {}, canary(steps, deadline="20s"))

    assert shop.settle() is DeployState.PAUSED


def test_canary_gets_traffic_only_after_all_tasks_of_a_started_dependency(shop):
    def services(version):
        client = web(version, needs="db:started", labels=canary("25:pause,100"))
        return db(version, replicas(2)), client

    deploy_first(shop, *services(1))
    shop.start(stack(*services(2)))

    shop.wait(START_S + 20)
    assert (inspect(shop).Share, list_serving(shop, "web")) == (0, {"web:1", "web:2"})
    assert (shop.settle(), inspect(shop).Share) == (DeployState.PAUSED, 25)


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("db_labels", "web_labels"),
    [(canary("25:pause,100"), canary("25:pause,100")), (canary("100", "10m"), canary("100"))],
)
def test_abort_of_the_dependency_aborts_the_client(shop, db_labels, web_labels):
    start_without_deploy(shop, db_labels, web_labels)

    shop.control("db", RolloutCommand.ABORT)

    shop.wait(0.1)
    assert inspect(shop).Message == (
        "rollout aborted: its dependency db was rolled back: rollout aborted: aborted by hand"
    )
    shop.wait(10)
    assert list_serving(shop, "web") == {"web:1"}


def test_rollback_of_a_rolling_update_aborts_the_client(shop):
    update = UpdateConfig(Parallelism=1, Order="start-first", FailureAction="rollback")
    deploy_first(shop, db(1, update=update), web(1, labels=canary("25:pause,100")))
    shop.plan_crashes("db:2", 1)

    set_image(shop, "db", "db:2")
    set_image(shop, "web", "web:2")

    shop.wait(START_S + 30)
    assert (inspect(shop).State, list_serving(shop, "web")) == ("aborted", {"web:1"})


def test_abort_of_a_younger_rollout_leaves_the_client(shop):
    start_without_deploy(shop, canary("10:pause,100"), canary("25:pause,100"), ("web", "db"))

    shop.control("db", RolloutCommand.ABORT)

    shop.wait(10)
    assert (inspect(shop).State, inspect(shop).Share) == ("paused", 25)


def test_earlier_abort_does_not_stop_a_new_rollout(shop):
    start_without_deploy(shop, canary("25:pause,100"), canary("25:pause,100"), ("db",))
    shop.control("db", RolloutCommand.ABORT)
    shop.wait(1)

    set_image(shop, "web", "web:2")

    shop.wait(15)
    assert (inspect(shop).State, inspect(shop).Share) == ("paused", 25)


def test_client_gives_up_its_traffic_while_a_failed_dependency_is_inspected(shop):
    start(shop, canary("25:pause,100", on_fail="pause"), canary("25:pause,100"))
    shop.settle()

    shop.crash("db", shop.get("db").spec.TaskTemplate)

    shop.wait(10)
    assert (shop.revision.State, inspect(shop).Share) == (DeployState.PAUSED, 0)
    shop.control("db", RolloutCommand.RESUME)
    shop.wait(START_S + 15)
    assert (inspect(shop).State, inspect(shop).Share) == ("paused", 25)


def test_rotation_does_not_follow_an_unrelated_canary(shop):
    client = web(labels=canary("50:1s,100"), secrets=KEY)
    deploy_first(shop, db(labels=canary("10:pause,100")), client, key=b"old")
    set_image(shop, "db", "db:2")
    shop.wait(START_S + 15)

    rotate(shop, b"new")

    shop.wait(30)
    assert inspect(shop).State == "completed"


def test_dependency_without_replicas_holds_nothing(shop):
    deploy_first(shop, *release(1, canary("10:pause,100"), canary("25:1s,100"), needs="db:started"))
    idle = with_container(shop.get("db").spec, Image="db:2")
    shop.update("db", replace(idle, Mode=replicas(0)))

    set_image(shop, "web", "web:2")

    shop.wait(30)
    assert (inspect(shop, "db").State, inspect(shop).State) == ("starting", "completed")


def test_level_0_5_lets_the_client_pass(shop):
    shop.set_level(CompatibilityLevel.V0_5)
    start(shop, canary("10:pause,100"), canary("25:1s,100"))

    shop.wait(START_S + 15)

    assert inspect(shop).State == "completed"
