"""A drain stops a database only after its clients have moved."""

import pytest

from manager.orchestrator.drain.operations import build_plan, drain_node, inspect_drain
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.nodes import DrainRequest
from skep.api.types.tasks import TaskState
from skep.process.times import SECOND_NS
from tests.unit.manager.orchestrator.claims.world import DataShop, app, list_running_nodes, volume
from tests.unit.manager.orchestrator.core.world import job
from tests.unit.manager.stacks.harness import stack

DATABASE = app("db", volume("rows"), image="db", networks=("back",))


@pytest.fixture
def shop():
    shop = DataShop()
    yield shop
    shop.close()


def deploy(shop, *mounts, database=DATABASE, **options):
    """Deploy a database and clients that restart slowly; return the database's node."""
    shop.deploy(
        stack(database, app("web", *mounts, **{"count": 4, "networks": ("back",)} | options))
    )
    for agent in shop.agents.values():
        agent.start_times_s["v1"] = 10
    [home] = list_running_nodes(shop, "db")
    return home


def drain(shop, *node_ids, **request):
    for node_id in node_ids:
        shop.call(drain_node(shop.env, node_id, DrainRequest(**request)))
    shop.wait(6)


@pytest.mark.parametrize("order", ["start-first", "stop-first"])
@pytest.mark.parametrize(
    "database",
    [
        DATABASE,
        app("db", volume("rows", use="cache"), image="db", on="==host-w1", networks=("back",)),
    ],
    ids=["home", "constraint"],
)
def test_database_runs_until_its_clients_run_elsewhere(shop, database, order):
    home = deploy(shop, database=database, labels={"skep.drain.order": order})
    plan = build_plan(shop.view, [home], DrainRequest(), shop.env.store.now_ns())

    drain(shop, home)

    assert (plan.Moves[-1].Name, plan.Moves[-1].IsForced) == ("shop_db.1", False)
    assert list_running_nodes(shop, "db") == [home]
    assert inspect_drain(shop.env, home).Tasks[0].Reason == "runs until its clients have moved"
    shop.wait(30)
    assert (inspect_drain(shop.env, home).State, len(list_running_nodes(shop, "web"))) == (
        "complete",
        4,
    )


def test_database_waits_for_a_client_on_another_draining_node(shop):
    home = deploy(shop, count=1)
    [other] = list_running_nodes(shop, "web")

    drain(shop, other, home)

    assert list_running_nodes(shop, "db") == [home] != [other]


def test_database_waits_for_a_job_that_may_finish(shop):
    shop.deploy(stack(DATABASE))
    [home] = list_running_nodes(shop, "db")
    shop.agents[home].planned_exits["v1"] = 20, TaskState.COMPLETE
    shop.start(
        stack(DATABASE, app("migrate", mode=job(1), on=f"==host-{home}", networks=("back",)))
    )
    shop.wait(3)

    drain(shop, home)

    assert list_running_nodes(shop, "db") == [home]
    shop.wait(20)
    assert inspect_drain(shop.env, home).State == "complete"


def test_tasks_that_cannot_leave_do_not_wait_for_each_other(shop):
    database = app("db", volume("rows"), image="db", on="==host-w1", networks=("back",))
    home = deploy(shop, volume("uploads"), database=database, count=1, on="==host-w1")

    drain(shop, home)

    assert inspect_drain(shop.env, home).State == "complete"


def test_task_of_another_network_is_no_client(shop):
    drain(shop, deploy(shop, networks=("front",)))

    assert list_running_nodes(shop, "db") == []


def test_deadline_ends_the_wait(shop):
    home = deploy(shop)

    drain(shop, home, Deadline=2 * SECOND_NS)

    assert (inspect_drain(shop.env, home).State, list_running_nodes(shop, "db")) == ("forced", [])


def test_older_compatibility_level_stops_the_database_at_once(shop):
    shop.set_level(CompatibilityLevel.V0_4)

    drain(shop, deploy(shop))

    assert list_running_nodes(shop, "db") == []
