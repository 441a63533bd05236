"""An update waits for the new tasks of the services that it depends on."""

import pytest
from msgspec.structs import replace

from manager.orchestrator.core.dependencies import find_wait
from manager.rollouts.core.machine import RolloutCommand
from manager.secrets.kinds import SECRET
from manager.secrets.rollback import roll_back_secret_or_config
from manager.services.update import roll_back_service
from manager.state.queries.targets import is_target
from skep.api.access.principal import SYSTEM
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.deploys.contents import RotationState
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import Placement, RestartPolicy
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.core.dependencies import (
    KEY,
    ONE,
    START_S,
    STOP_FIRST,
    db,
    deploy_first,
    list_serving,
    set_image,
    web,
)
from tests.unit.manager.orchestrator.core.world import GLOBAL, job, replicas
from tests.unit.manager.stacks.databases import list_keys, list_states, release, rotate
from tests.unit.manager.stacks.harness import BROKEN, CANARY, Shop, service, stack

START_FIRST = UpdateConfig(Parallelism=1, Order="start-first")


@pytest.fixture
def shop():
    cluster = Shop()
    yield cluster
    cluster.close()


def roll_back(shop, name):
    stored = shop.get(name)
    shop.call(roll_back_service(shop.env, stored.id, stored.meta.version_index))


def get_wait(shop):
    return find_wait(shop.view, shop.get("web")).reason


@pytest.mark.slow_cases
@pytest.mark.parametrize("update", [STOP_FIRST, START_FIRST])
@pytest.mark.parametrize("mode", [ONE, GLOBAL])
@pytest.mark.parametrize("condition", ["healthy", "started"])
def test_deploy_starts_the_client_after_the_new_database(shop, condition, mode, update):
    options = {"mode": mode, "needs": f"db:{condition}", "update": update}
    deploy_first(shop, db(1, update=update), web(1, **options))

    shop.start(stack(db(2, update=update), web(2, **options)))

    shop.wait(START_S - 5)
    assert list_serving(shop, "web") == {"web:1"}
    assert get_wait(shop) == f"the new tasks of db to be {condition}"
    assert shop.settle() is DeployState.DEPLOYED


@pytest.mark.slow_cases
@pytest.mark.parametrize("mode", [replicas(2), GLOBAL])
@pytest.mark.parametrize(("condition", "image"), [("healthy", "web:1"), ("started", "web:2")])
def test_healthy_needs_all_new_tasks_and_started_needs_one(shop, mode, condition, image):
    deploy_first(shop, db(1, mode), web(1, needs=f"db:{condition}"))

    shop.start(stack(db(2, mode), web(2, needs=f"db:{condition}")))

    shop.wait(START_S + 20)
    assert list_serving(shop, "web") == {image}
    assert shop.settle() is DeployState.DEPLOYED


def test_level_0_5_counts_the_old_task(shop):
    shop.set_level(CompatibilityLevel.V0_5)
    deploy_first(shop, db(1, update=START_FIRST), web(1))

    shop.start(stack(db(2, update=START_FIRST), web(2)))

    shop.wait(20)
    assert list_serving(shop, "web") == {"web:2"}


def test_order_holds_through_an_unchanged_service(shop):
    pool = service("pool", labels={"skep.depends_on": "db"})
    deploy_first(shop, db(1), pool, web(1, needs="pool"))

    shop.start(stack(db(2), pool, web(2, needs="pool")))

    shop.wait(START_S - 5)
    assert list_serving(shop, "web") == {"web:1"}
    shop.wait(15)
    assert list_serving(shop, "web") == {"web:2"}


@pytest.mark.parametrize("mode", [ONE, job(1)])
def test_new_client_waits_too(shop, mode):
    deploy_first(shop, db(1, update=START_FIRST))

    shop.start(stack(db(2, update=START_FIRST), web(1, mode)))

    shop.wait(START_S - 5)
    [task] = shop.view.tasks.by(service=shop.get("web").id)
    assert task.running_ns == 0
    shop.wait(15)
    assert shop.view.tasks.require(task.id).running_ns > 0


def test_forced_update_waits_for_an_earlier_command(shop):
    deploy_first(shop, db(1), web(1))
    [old] = shop.view.tasks.by(service=shop.get("web").id)
    set_image(shop, "db", "db:2")
    shop.wait(5)

    set_image(shop, "web", "web:1", ForceUpdate=1)

    shop.wait(START_S - 10)
    assert is_target(shop.view.tasks.require(old.id))
    shop.wait(20)
    assert not is_target(shop.view.tasks.require(old.id))


@pytest.mark.slow_cases
@pytest.mark.parametrize("labels", [{}, {"skep.secrets.change-mode": "none"}])
def test_rotation_reaches_the_dependency_first(shop, labels):
    deploy_first(shop, db(secrets=KEY), web(secrets=KEY, labels=labels), key=b"old")

    rotate(shop, b"new")

    shop.wait(START_S - 3)
    assert (list_keys(shop, "web"), list_states(shop)) == ([b"old"], [RotationState.UPDATING] * 2)
    shop.wait(30)
    assert (list_keys(shop, "web"), list_states(shop)) == ([b"new"], [RotationState.DONE] * 2)


@pytest.mark.parametrize("update", [STOP_FIRST, START_FIRST])
def test_second_rotation_does_not_start_the_waiting_task_of_the_first(shop, update):
    deploy_first(shop, db(secrets=KEY), web(secrets=KEY, update=update), key=b"1")
    rotate(shop, b"2")
    shop.wait(10)

    rotate(shop, b"3")

    shop.wait(30)
    assert list_keys(shop, "web") == [b"1"]
    shop.wait(60)
    assert list_keys(shop, "web") == [b"3"]


def test_rotation_that_the_dependency_has_undone_never_reaches_the_client(shop):
    deploy_first(shop, db(secrets=KEY, update=START_FIRST), web(secrets=KEY), key=b"old")
    for agent in shop.agents.values():
        agent.missing_images.add("db:1")

    rotate(shop, b"new")

    shop.wait(60)
    assert list_keys(shop, "db") + list_keys(shop, "web") == [b"old"] * 2
    assert list_states(shop) == [RotationState.ROLLED_BACK, RotationState.HALTED]
    shop.call(roll_back_secret_or_config(shop.env, SECRET, "shop_key", 0, SYSTEM))
    shop.wait(30)
    assert list_states(shop) == [RotationState.DONE] * 2


def test_canary_that_has_run_restarts_during_a_later_update(shop):
    deploy_first(shop, db(1), web(1, labels=CANARY | {"skep.rollout.on-fail": "pause"}))
    set_image(shop, "web", "web:2")
    shop.wait(15)
    set_image(shop, "db", "db:2")

    shop.crash("web", shop.get("web").spec.TaskTemplate)

    shop.wait(15)
    assert list_serving(shop, "web") == {"web:1", "web:2"}


def test_client_of_a_password_needs_no_depends_on(shop):
    database, client = release(b"old").Services
    deploy_first(shop, database, client, key=b"old")

    shop.start(
        stack(
            with_container(database, Image="db:2"),
            with_container(client, Image="web:2"),
            key=b"old",
        )
    )

    shop.wait(START_S - 5)
    assert get_wait(shop) == "the new tasks of shop_db to be healthy"
    assert shop.settle() is DeployState.DEPLOYED


def test_database_may_depend_on_a_client_of_its_password(shop):
    deploy_first(shop, *release(b"old", labels={"skep.depends_on": "web"}).Services, key=b"old")

    rotate(shop, b"new")

    shop.wait(START_S - 5)
    assert list_keys(shop, "web") == [b"old"]
    shop.wait(30)
    assert list_keys(shop, "db") + list_keys(shop, "web") == [b"new"] * 2


def test_stored_cycle_orders_nothing(shop):
    deploy_first(shop, db(secrets=KEY), web(secrets=KEY), key=b"old")
    stored = shop.get("db")
    spec = replace(stored.spec, Labels=stored.spec.Labels | {"skep.depends_on": "web"})
    shop.call(shop.env.store.update(lambda tx: tx.services.update(replace(stored, spec=spec))))

    rotate(shop, b"new")

    shop.wait(START_S + 20)
    assert list_keys(shop, "db") + list_keys(shop, "web") == [b"new"] * 2


def test_rollback_of_both_restores_the_dependency_first(shop):
    deploy_first(shop, db(1), web(1))
    shop.deploy(stack(db(2), web(2)))

    roll_back(shop, "db")
    roll_back(shop, "web")

    shop.wait(START_S - 5)
    assert list_serving(shop, "web") == {"web:2"}
    shop.wait(15)
    assert (list_serving(shop, "db"), list_serving(shop, "web")) == ({"db:1"}, {"web:1"})


def test_failed_client_is_restored_after_its_database(shop):
    deploy_first(shop, db(1), web(1, update=STOP_FIRST))
    shop.crashing_images.add("web:2")

    shop.start(stack(db(2), web(2, update=STOP_FIRST)))

    shop.wait(START_S + 30)
    assert (shop.revision.State, list_serving(shop, "web")) == (DeployState.ROLLING_BACK, set())
    assert shop.settle() is DeployState.ROLLED_BACK


@pytest.mark.slow_cases
@pytest.mark.parametrize("action", ["pause", "rollback"])
@pytest.mark.parametrize("order", ["stop-first", "start-first"])
def test_failed_database_leaves_the_client_untouched(shop, order, action):
    update = UpdateConfig(Parallelism=1, Order=order, FailureAction=action)
    deploy_first(shop, db(1, update=update), web(1, update=STOP_FIRST))
    [old] = shop.view.tasks.by(service=shop.get("web").id)
    for agent in shop.agents.values():
        agent.missing_images.add("db:2")

    state = shop.deploy(stack(db(2, update=update), web(2, update=STOP_FIRST)))

    assert (state, is_target(shop.view.tasks.require(old.id))) == (DeployState.ROLLED_BACK, True)


def pause_by_failure(shop):
    for agent in shop.agents.values():
        agent.missing_images.add("db:2")
    set_image(shop, "db", "db:2")


def leave_without_node(shop):
    set_image(shop, "db", "db:2", Placement=Placement(Constraints=["node.id==none"]))


def leave_without_dependency(shop):
    spec = with_container(shop.get("db").spec, Image="db:2")
    shop.update("db", replace(spec, Labels=spec.Labels | {"skep.depends_on": "missing"}))


@pytest.mark.slow_cases
@pytest.mark.parametrize("stall", [pause_by_failure, leave_without_node, leave_without_dependency])
def test_later_update_does_not_wait_for_a_stalled_one(shop, stall):
    deploy_first(shop, db(1, update=START_FIRST), web(1))
    stall(shop)
    shop.wait(1)

    set_image(shop, "web", "web:2")

    shop.wait(30)
    assert (list_serving(shop, "db"), list_serving(shop, "web")) == ({"db:1"}, {"web:2"})


def test_rollback_does_not_wait_for_a_stalled_update(shop):
    deploy_first(shop, db(1), web(1))
    shop.deploy(stack(db(1), web(2)))
    set_image(shop, "db", "db:2")
    roll_back(shop, "web")
    shop.wait(5)

    leave_without_node(shop)

    shop.wait(30)
    assert list_serving(shop, "web") == {"web:1"}


def test_restarts_and_new_replicas_do_not_wait(shop):
    deploy_first(shop, db(1), web(1))
    set_image(shop, "db", "db:2")

    shop.crash("web")
    shop.update("web", replace(shop.get("web").spec, Mode=replicas(3)))

    shop.wait(15)
    assert sum(map(is_target, shop.view.tasks.by(service=shop.get("web").id))) == 3


def test_rotation_does_not_wait_for_a_job(shop):
    migration = service("m", mode=job(1), restart=RestartPolicy(Condition="none"))
    deploy_first(shop, migration, web(needs="m:complete", secrets=KEY), key=b"old")
    set_image(shop, "m", "db:2")

    rotate(shop, b"new")

    shop.wait(15)
    assert list_keys(shop, "web") == [b"new"]


def test_old_task_on_a_paused_node_holds_nothing(shop):
    deploy_first(shop, db(1, GLOBAL), web(1))
    shop.call(
        shop.leader.change_node(
            "w1", lambda node: replace(node, spec=replace(node.spec, Availability="pause"))
        )
    )
    set_image(shop, "db", "db:3")
    shop.wait(30)

    set_image(shop, "web", "web:2")
    shop.update("db", shop.get("db").spec)

    shop.wait(20)
    assert (list_serving(shop, "db"), list_serving(shop, "web")) == ({"db:1", "db:3"}, {"web:2"})


def test_rolling_update_waits_for_a_canary_but_not_for_its_promotion(shop):
    deploy_first(shop, db(1, labels=CANARY), web(1))

    shop.start(stack(db(2, labels=CANARY), web(2)))

    shop.wait(START_S - 5)
    assert list_serving(shop, "web") == {"web:1"}
    assert (shop.settle(), list_serving(shop, "web")) == (DeployState.PAUSED, {"web:2"})
    shop.control("db", RolloutCommand.PROMOTE)
    assert shop.settle() is DeployState.DEPLOYED


def test_wait_names_one_dependency(shop):
    shop.start(stack(service("a", BROKEN), service("b", BROKEN), web(needs="a,b")))

    assert get_wait(shop) == "a to be healthy"
