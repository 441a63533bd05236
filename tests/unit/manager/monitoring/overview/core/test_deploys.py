"""A failed deploy is one warning of `skep status`."""

from contextlib import closing

import pytest

from manager.monitoring.overview.core.deploys import check_stacks, check_update
from manager.rollouts.core.machine import RolloutCommand
from skep.api.compatibility import CompatibilityLevel
from tests.stateful.specs import with_container
from tests.unit.manager.stacks.harness import BROKEN, CANARY, Shop, service, stack


@pytest.fixture
def shop():
    cluster = Shop()
    cluster.deploy(stack(service("web", labels=CANARY)))
    yield cluster
    cluster.close()


def list_reasons(shop):
    view, now_ns = shop.view, shop.clock.now_ns()
    findings = (*check_stacks(view, now_ns), *check_update(view, shop.get("web"), now_ns))
    return [finding.Reason for finding in findings]


@pytest.mark.parametrize(
    ("level", "others"),
    [(CompatibilityLevel.V0_6, []), (CompatibilityLevel.V0_5, ["rollout-aborted"])],
)
def test_abort_in_a_deploy_is_reported_for_the_stack(shop, level, others):
    shop.set_level(level)

    shop.deploy(stack(service("web", BROKEN, labels=CANARY)))

    assert list_reasons(shop) == ["deploy-rolled-back", *others]


def test_later_abort_is_reported_too(shop):
    shop.deploy(stack(service("web", BROKEN, labels=CANARY)))
    shop.update("web", with_container(shop.get("web").spec, Image="v2"))
    shop.wait(10)

    shop.control("web", RolloutCommand.ABORT)

    assert list_reasons(shop) == ["deploy-rolled-back", "rollout-aborted"]


def list_levels(shop):
    return [finding.Level for finding in check_stacks(shop.view, shop.clock.now_ns())]


@pytest.mark.parametrize(
    ("level", "expected"),
    [(CompatibilityLevel.V0_6, "error"), (CompatibilityLevel.V0_5, "warning")],
)
def test_failed_first_deploy_is_an_error(level, expected):
    with closing(Shop()) as shop:
        shop.set_level(level)

        shop.deploy(stack(service("web", BROKEN)))

        assert list_levels(shop) == [expected]


def test_cancelled_first_deploy_is_a_warning():
    with closing(Shop()) as shop:
        shop.start(stack(service("web")))

        shop.roll_back()

        assert list_levels(shop) == ["warning"]
