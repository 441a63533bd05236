"""`skep promote` with the rollouts of two services."""

from __future__ import annotations

import pytest

from tests.stateful.cluster import NODES
from tests.unit.manager.stacks.harness import CANARY, Shop
from tests.unit.skep.client.commands.project.harness import Project

GATES = CANARY | {"skep.rollout.steps": "25:pause,50:pause,100"}
TIMED = CANARY | {"skep.rollout.steps": "25:1h,100"}
SHARES = "rollout ls --format {{.Service}}={{.Share}}"


@pytest.fixture(autouse=True)
def _first_release(project: Project) -> None:
    project.deploy("v1", web=CANARY, worker=CANARY)


def list_shares(project: Project) -> list[str]:
    return sorted(project.skep(SHARES).split())


def test_promote_advances_all_rollouts_by_one_gate(project: Project) -> None:
    project.deploy("v2", "--until-paused", web=GATES, worker=GATES)

    assert "Run `skep promote web` to continue, or `skep rollback`." in project.skep("promote")
    assert list_shares(project) == ["shop_web=50", "shop_worker=50"]
    assert "Revision 2 of stack shop is deployed." in project.skep("promote")
    assert project.images == {"v2"}
    assert "no rollout is in progress" in project.skep("promote", 1)


def test_named_service_is_promoted_alone(project: Project) -> None:
    project.deploy("v2", "--until-paused", web=GATES, worker=GATES)
    assert "has no service wbe; it has web, worker" in project.skep("promote worker wbe", 1)

    project.skep("promote --full web")

    assert list_shares(project) == ["shop_worker=25"]


def test_timed_step_is_cut_short_only_if_no_rollout_is_paused(project: Project, shop: Shop) -> None:
    project.deploy("v2", "-d", web=CANARY, worker=TIMED)
    shop.wait(60)

    project.skep("promote --timeout 1m", 4)
    assert list_shares(project) == ["shop_worker=25"]
    project.skep("promote")
    assert project.images == {"v2"}


def test_failed_canary_stops_all_promotions(project: Project, shop: Shop) -> None:
    project.deploy(
        "v2", "--until-paused", web=CANARY, worker=CANARY | {"skep.rollout.on-fail": "pause"}
    )
    shop.crash("worker", shop.get("worker").spec.TaskTemplate)
    shop.wait(20)

    assert "overrule its checks with `skep promote worker`" in project.skep("promote", 1)
    assert list_shares(project) == ["shop_web=25", "shop_worker=0"]
    project.skep("rollback")
    assert project.images == {"v1"}


def test_repeated_promotion_does_not_end_the_bake(project: Project, shop: Shop) -> None:
    project.deploy("v2", "--until-paused", web=CANARY | {"skep.rollout.bake": "1h"})
    project.skep("promote -d")
    shop.wait(60)

    assert "`skep rollout complete shop_web`" in project.skep("promote", 1)
    assert project.images == {"v1", "v2"}


def test_promote_waits_for_the_canaries_of_a_rotation(project: Project) -> None:
    project.rotate()
    assert list_shares(project) == ["shop_web=25", "shop_worker=25"]
    assert "is on a rotation of secret shop_key:" in project.skep("rollout status shop_web")

    project.skep("promote")

    assert list_shares(project) == []


def test_services_whose_nodes_are_down_are_neither_promoted_nor_ready(
    project: Project, shop: Shop
) -> None:
    project.deploy("v2", "--until-paused", web=GATES)
    assert project.skep("status --stack shop").endswith(" ready\n")
    for node_id in NODES:
        shop.cut_off(node_id, loses_power=True)
    shop.wait(25)

    assert "no new task of shop_web is running" in project.skep("promote", 1)
    assert "no new task of shop_web is running" in project.skep("promote --full web", 1)
    assert project.skep("status --stack shop", 1).endswith(" no task is running\n")
