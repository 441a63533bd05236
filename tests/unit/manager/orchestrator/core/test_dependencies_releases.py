"""Dependencies order an update, and never block the restart of a release that has run."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from msgspec.structs import replace

from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.update import roll_back_service
from skep.api.access.principal import SYSTEM
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import RestartPolicy, TaskState
from tests.stateful.invariants import image_of
from tests.stateful.specs import content_values, with_container
from tests.unit.manager.orchestrator.core.world import job, replicas
from tests.unit.manager.stacks.harness import BROKEN, Shop, service, stack

V1 = ["v1", "v1"]


@pytest.fixture(params=["start-first", "stop-first"])
def shop(request: pytest.FixtureRequest) -> Iterator[Shop]:
    """Return a cluster in which web runs, and the job that it depends on has failed since."""
    shop = Shop()
    shop.call(create_object(shop.env, SECRET, SecretSpec(Name="token", Data=b"1")))
    web = service(
        "web",
        labels={"skep.depends_on": "m:complete"},
        secrets=("token",),
        update=UpdateConfig(Parallelism=1, Order=request.param),
    )
    shop.deploy(stack(web, service("m", mode=job(1), restart=RestartPolicy(Condition="none"))))
    shop.update("m", with_container(shop.get("m").spec, Image=BROKEN))
    shop.wait(5)
    yield shop
    shop.close()


def list_running(shop: Shop) -> list:
    tasks = shop.view.tasks.by(service=shop.get("web").id)
    return [task for task in tasks if task.status.State is TaskState.RUNNING]


def list_images(shop: Shop) -> list[str]:
    shop.wait(60)
    return [image_of(task.spec) for task in list_running(shop)]


def crash_all(shop: Shop) -> None:
    for agent in shop.agents.values():
        agent.kill_all()


def test_crashed_tasks_are_restarted(shop: Shop) -> None:
    crash_all(shop)

    assert list_images(shop) == V1


def test_tasks_of_a_drained_node_start_elsewhere(shop: Shop) -> None:
    node_id = list_running(shop)[0].node_id

    shop.call(
        shop.leader.change_node(
            node_id, lambda n: replace(n, spec=replace(n.spec, Availability="drain"))
        )
    )

    assert list_images(shop) == V1
    assert node_id not in {task.node_id for task in list_running(shop)}


def test_service_scales_up_after_all_its_tasks_are_gone(shop: Shop) -> None:
    shop.update("web", replace(shop.get("web").spec, Mode=replicas(0)))
    shop.wait(60)
    assert shop.view.tasks.by(service=shop.get("web").id) == []

    shop.update("web", replace(shop.get("web").spec, Mode=replicas(2)))

    assert list_images(shop) == V1


def test_rotation_replaces_the_tasks(shop: Shop) -> None:
    shop.call(rotate_secret_or_config(shop.env, SECRET, "token", b"2", SYSTEM))
    shop.wait(60)

    assert [content_values(shop.view, t.spec) for t in list_running(shop)] == [{"token": 2}] * 2


def test_old_release_is_restarted_while_an_update_waits(shop: Shop) -> None:
    shop.update("web", with_container(shop.get("web").spec, Image="v2"))
    assert list_images(shop) == V1

    crash_all(shop)

    assert list_images(shop) == V1
    shop.update("m", with_container(shop.get("m").spec, Image="v2"))
    assert list_images(shop) == ["v2", "v2"]


def test_rollback_of_a_waiting_update_does_not_wait(shop: Shop) -> None:
    shop.update("web", with_container(shop.get("web").spec, Image="v2"))
    shop.wait(5)
    web = shop.get("web")

    shop.call(roll_back_service(shop.env, web.id, web.meta.version_index))
    crash_all(shop)

    assert list_images(shop) == V1
