"""A deploy waits for a database's settings, and names those that are not in effect."""

from __future__ import annotations

import pytest
from msgspec import UNSET
from msgspec.structs import replace

from manager.monitoring.overview.core.database_settings import check_settings
from manager.stacks.status import inspect_stack
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.data.database_settings import SettingsReport, SettingsState
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.tasks import TaskState
from tests.stateful.invariants import live_tasks
from tests.unit.manager.orchestrator.claims.conftest import shop  # noqa: F401 - a fixture
from tests.unit.manager.stacks.databases import database
from tests.unit.manager.stacks.harness import stack

MESSAGE = (
    "the setting max_connections is not in effect in shop_db.1: look for an `ALTER SYSTEM` or "
    "`SET PERSIST` to reset, or a pending restart"
)


def report(world, state, *names):
    [task] = live_tasks(world.view, world.get("db"))
    settings = SettingsReport(State=state, Names=names)
    world.agents[task.node_id].containers[task.id].settings = settings
    task = replace(task, status=replace(task.status, Settings=settings))
    world.call(world.env.store.update(lambda tx: tx.tasks.update(task)))


def list_findings(world):
    findings = check_settings(world.view, world.get("db"), world.env.store.now_ns())
    return [finding.Message for finding in findings]


def get_warning(world):
    return inspect_stack(world.env, "shop").Services[0].Settings


@pytest.fixture(name="world")
def deploy_with_pending_setting(shop):  # noqa: F811 - a fixture
    shop.start(stack(database()))
    while not any(task.status.State is TaskState.RUNNING for task in shop.view.tasks):
        shop.wait(0.1)
    report(shop, SettingsState.PENDING, "max_connections")
    shop.wait(30)
    assert (shop.revision.State, list_findings(shop)) == (DeployState.DEPLOYING, [])
    return shop


def test_deploy_ends_without_a_warning_once_the_setting_applies(world):
    report(world, SettingsState.CHECKED)
    world.wait(2)

    assert world.revision.State is DeployState.DEPLOYED
    assert (get_warning(world), list_findings(world)) == (UNSET, [])


def test_setting_that_stays_pending_is_named(world):
    assert world.settle() is DeployState.DEPLOYED
    assert (get_warning(world), list_findings(world)) == (MESSAGE, [MESSAGE])


def test_overridden_setting_is_named_at_once_and_is_no_finding_at_an_older_level(world):
    report(world, SettingsState.CHECKED, "max_connections")
    world.wait(2)
    assert (get_warning(world), list_findings(world)) == (MESSAGE, [MESSAGE])

    world.set_level(CompatibilityLevel.V0_5)

    assert list_findings(world) == []


def test_failed_check_is_not_taken_for_a_pass(world):
    report(world, SettingsState.UNKNOWN)
    world.wait(2)

    assert "shop_db.1 are not checked" in get_warning(world)
