"""A new database is not stopped during its initialization, or else the user hears of it."""

import pytest

from manager.orchestrator.claims.core.first_starts import check_first_starts
from manager.stacks.core.refusals import HazardsNotAccepted
from manager.stacks.manual_rollback import roll_back_stack
from manager.stacks.status import inspect_stack
from skep.api.access.principal import SYSTEM
from skep.api.compatibility import CompatibilityLevel
from skep.api.first_starts import FIRST_START_LABEL, WAIT_LIMIT_LABEL
from skep.api.types.deploys.stacks import DeployState, StackRollbackRequest
from skep.api.types.tasks import UNHEALTHY
from tests.stateful.invariants import live_tasks
from tests.unit.manager.orchestrator.claims.world import app
from tests.unit.manager.stacks.core.samples import IMAGE, build_stack
from tests.unit.manager.stacks.harness import EXIT_1, stack

WARNING = "shop_data may be half initialized"


def start_database(shop, duration_s, image=IMAGE, level=CompatibilityLevel.V0_5):
    """Begin a deploy whose first task takes a while to start, and return that task."""
    shop.set_level(level)
    for agent in shop.agents.values():
        agent.start_times_s[image] = duration_s
    shop.start(build_stack(image))
    shop.wait(5)
    for agent in shop.agents.values():
        agent.start_times_s.clear()
    (task,) = live_tasks(shop.view, shop.get("db"))
    return task


def test_only_the_first_task_on_a_volume_has_a_first_start(shop):
    first = start_database(shop, 10)
    shop.settle()

    assert shop.deploy(build_stack("postgres:17.2")) is DeployState.DEPLOYED

    (second,) = live_tasks(shop.view, shop.get("db"))
    assert [FIRST_START_LABEL in task.service_labels for task in (first, second)] == [True, False]


def test_rollback_waits_for_the_initialization_and_then_removes_everything(shop):
    start_database(shop, 40)
    shop.call(roll_back_stack(shop.env, "shop", StackRollbackRequest(), SYSTEM))
    shop.wait(20)

    assert "initialized" in inspect_stack(shop.env, "shop").Services[0].Message
    assert shop.settle() is DeployState.ROLLED_BACK
    assert (shop.images, shop.view.networks.find(name="shop_default")) == ({}, None)
    assert shop.deploy(build_stack()) is DeployState.DEPLOYED


def test_interrupted_initialization_stops_the_next_deploy_until_it_is_accepted(shop):
    start_database(shop, 3600)

    assert shop.roll_back() is DeployState.ROLLED_BACK
    assert WARNING in shop.revision.Reason
    with pytest.raises(HazardsNotAccepted):
        shop.start(build_stack(), Accept=[])

    (hazard,) = shop.plan(build_stack()).Hazards
    assert shop.deploy(build_stack(), Accept=[hazard.Name]) is DeployState.DEPLOYED
    assert (shop.plan(build_stack()).Hazards, [*check_first_starts(shop.view)]) == ([], [])


@pytest.mark.parametrize(("error", "blocks"), [(f"{EXIT_1}: {UNHEALTHY}", True), (EXIT_1, False)])
def test_healthy_second_attempt_does_not_hide_the_interruption(shop, error, blocks):
    task = start_database(shop, 3600)
    agent = shop.agents[task.node_id]
    agent.exit_errors[IMAGE] = agent.containers[task.id].error = error

    async def fail():
        agent.fail(task.id)

    shop.call(fail())
    shop.settle()

    assert WARNING in shop.revision.Reason
    assert [finding.Reason for finding in check_first_starts(shop.view)] == ["half-initialized"]
    assert [bool(hazard.Name) for hazard in shop.plan(build_stack()).Hazards] == [blocks]


def test_database_without_init_scripts_raises_no_hazard(shop):
    start_database(shop, 3600, "redis:7")

    shop.roll_back()

    assert shop.plan(build_stack("redis:7")).Hazards == []


def test_deploy_without_the_volume_keeps_its_interruption(shop):
    start_database(shop, 3600)
    shop.roll_back()

    assert shop.deploy(stack(app("web"))) is DeployState.DEPLOYED

    assert any(WARNING in hazard.Message for hazard in shop.plan(build_stack()).Hazards)


def test_older_level_neither_waits_for_an_initialization_nor_reports_it(shop):
    task = start_database(shop, 3600, level=CompatibilityLevel.V0_4)
    shop.call(roll_back_stack(shop.env, "shop", StackRollbackRequest(), SYSTEM))
    shop.wait(20)

    assert shop.revision.State is DeployState.ROLLED_BACK
    assert WAIT_LIMIT_LABEL not in task.service_labels
    assert [*check_first_starts(shop.view)] == []
