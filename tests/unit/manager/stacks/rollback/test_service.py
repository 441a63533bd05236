"""The plan of a single service's rollback."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.services.revisions import NoSuchRevision
from manager.stacks.rollback.service import plan_service_rollback
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.deploys.revisions import ServiceRollbackPlan
from tests.unit.manager.orchestrator.core.world import replicas
from tests.unit.manager.stacks.harness import Shop, service, stack

HOST_PORT = PortConfig(Protocol="tcp", TargetPort=80, PublishedPort=80, PublishMode="host")


def plan(shop: Shop, number: int) -> ServiceRollbackPlan:
    return shop.call(plan_service_rollback(shop.env, "shop_web", number))


def test_plan_shows_the_changes_and_makes_none(shop: Shop) -> None:
    shop.deploy(stack(service("web", "v1")))
    shop.deploy(stack(service("web", "v2")))
    before = shop.get("web")

    [change] = plan(shop, 1).Changes

    assert [(field.Old, field.New) for field in change.Fields] == [("v2", "v1")]
    assert change.Tasks.Replaced == 2
    assert shop.get("web") == before


def test_plan_of_the_current_revision_is_empty(shop: Shop) -> None:
    shop.deploy(stack(service("web")))

    assert plan(shop, 1) == ServiceRollbackPlan(Changes=[], Warnings=[], Hazards=[])
    with pytest.raises(NoSuchRevision):
        plan(shop, 9)


@pytest.mark.parametrize("is_in_stack", [True, False])
def test_plan_names_the_downtime_of_a_single_task(shop: Shop, is_in_stack: bool) -> None:
    shop.deploy(stack(service("web", "v1", replicas(1), port=HOST_PORT)))
    shop.deploy(stack(service("web", "v2", replicas(1), port=HOST_PORT)))
    if not is_in_stack:
        old = shop.get("web")
        alone = replace(old, owner="", spec=replace(old.spec, Labels={}))
        shop.call(shop.env.store.update(lambda tx: tx.services.update(alone)))

    hazards = plan(shop, 1).Hazards

    assert [(h.Kind, h.Object) for h in hazards] == [("downtime", "service shop_web")]
