"""A volume of an image keeps its home only if a task has run well with it."""

from __future__ import annotations

import pytest

from manager.data.listing.core.removal import plan_removal
from manager.services.core.backup_mounts import list_labelled_mounts
from skep.api.anonymous_volumes import build_anonymous_volume_name
from skep.api.errors import Conflict
from skep.api.types.data.volume_listing import VolumeRemoveRequest
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import TaskState
from tests.unit.manager.data.groups import (
    group,
    groups_fixture,  # noqa: F401 - a fixture
)
from tests.unit.manager.orchestrator.claims.world import app, get_homes, volume
from tests.unit.manager.stacks.harness import stack

OF_IMAGE = build_anonymous_volume_name("shop_db", 1, "/var/lib/data")


def release(image, **options):
    labels = {"skep.database": "postgres"}
    rows = volume("rows", "/var/lib/postgresql/data")
    return stack(app("db", rows, image=image, labels=labels, **options))


def fail_before_running(shop):
    for agent in shop.agents.values():
        agent.start_times_s["postgres:18"] = 1000
    for _ in range(30):
        shop.wait(1)
        for agent in shop.agents.values():
            for task in shop.view.tasks.by(node=agent.node_id):
                is_new = task.spec.ContainerSpec.Image == "postgres:18"
                if is_new and task.status.State is TaskState.STARTING:
                    agent.fail(task.id)


@pytest.mark.parametrize("has_health_check", [True, False])
def test_rolled_back_image_leaves_no_home_backup_or_hazard(shop, has_health_check):
    shop.volume_nodes = None
    shop.deploy(release("db:17"))
    other_mount = stack(app("db", volume("new", "/var/lib/postgresql/data"), image="db:17"))
    hazards = shop.plan(other_mount).Hazards

    if not has_health_check:
        shop.plan_crashes("postgres:18", 1)
    shop.start(release("postgres:18"))
    if has_health_check:
        fail_before_running(shop)

    assert shop.settle() is DeployState.ROLLED_BACK
    assert any(OF_IMAGE in agent.disk.volumes for agent in shop.agents.values())
    assert [*get_homes(shop)] == ["rows"]
    assert [m.volume for m in list_labelled_mounts(shop.view, shop.get("db").spec, "shop")] == [
        "rows"
    ]
    assert shop.plan(other_mount).Hazards == hazards


def test_failed_task_beside_a_running_one_leaves_no_home(shop):
    shop.volume_nodes = None
    start_first = UpdateConfig(Order="start-first", Parallelism=1)
    shop.deploy(stack(app("db", image="db:17", update=start_first)))

    shop.start(stack(app("db", image="postgres:18", update=start_first)))
    fail_before_running(shop)

    assert (shop.settle(), get_homes(shop)) == (DeployState.ROLLED_BACK, {})


def test_failed_first_deploy_leaves_no_home(shop):
    shop.volume_nodes = None
    shop.start(stack(app("db", image="postgres:18")))
    fail_before_running(shop)
    shop.settle()
    shop.wait(10)

    assert (shop.services, get_homes(shop)) == ([], {})


@pytest.mark.parametrize("crashes", [0, 1])
def test_volume_with_which_a_task_has_run_keeps_its_home_for_a_rollback(shop, crashes):
    shop.deploy(release("postgres:17"))
    shop.wait(10)
    for _ in range(crashes):
        shop.crash("db")
        shop.wait(10)

    shop.deploy(release("db:18"))

    assert {*get_homes(shop)} == {"rows", OF_IMAGE}


@pytest.mark.slow
def test_only_a_volume_that_a_member_still_mounts_is_refused_for_that_reason(groups):
    request = VolumeRemoveRequest(Volume=OF_IMAGE)
    groups.run(group(image="postgres:17"))
    with pytest.raises(Conflict, match=r"the member shop_db\.1 mounts"):
        plan_removal(groups.view, {}, request)

    groups.run(group())

    removal, home = plan_removal(groups.view, {groups.home(1): []}, request)
    assert (removal.Volume, home.source) == (OF_IMAGE, OF_IMAGE)
