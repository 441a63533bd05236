"""The history of a stack goes only once the stack has no services."""

from functools import partial

import pytest

from manager.monitoring.overview.core.deploys import check_stacks
from manager.stacks.write.removal import remove_history
from skep.api.errors import Conflict
from tests.unit.manager.stacks.harness import BROKEN, service, stack


def remove(shop):
    shop.call(shop.env.store.update(partial(remove_history, stack="shop")))


def list_reasons(shop):
    return [finding.Reason for finding in check_stacks(shop.view, shop.env.store.now_ns())]


def test_removal_ends_the_warning_of_a_failed_first_deploy(shop):
    shop.deploy(stack(service("web", BROKEN)))
    assert list_reasons(shop) == ["deploy-rolled-back"]

    remove(shop)

    assert list_reasons(shop) == []


@pytest.mark.parametrize("action", ["start", "deploy"])
def test_history_of_a_stack_in_use_stays(shop, action):
    getattr(shop, action)(stack(service("web")))

    with pytest.raises(Conflict, match="has services, or a deploy in progress"):
        remove(shop)
