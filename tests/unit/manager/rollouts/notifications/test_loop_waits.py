"""A webhook learns once that a rollout waits for requests."""

import pytest

from skep.api.compatibility import CompatibilityLevel
from tests.unit.manager.stacks.harness import Shop, service, stack

LABELS = {
    "skep.http.port": "80",
    "skep.rollout.strategy": "canary",
    "skep.rollout.steps": "25:10s,100",
    "skep.rollout.notify": "http://receiver",
}


@pytest.fixture
def shop():
    cluster = Shop()
    yield cluster
    cluster.close()


@pytest.mark.parametrize(
    ("level", "count"), [(CompatibilityLevel.V0_5, 0), (CompatibilityLevel.V0_6, 1)]
)
def test_start_of_a_wait_for_requests_is_sent_once(shop, level, count):
    shop.set_level(level)
    shop.deploy(stack(service("web", "v1", labels=LABELS)))

    shop.start(stack(service("web", "v2", labels=LABELS)))
    shop.wait(120)

    reasons = [body["Reason"] for _, body in shop.leader.metrics.notifications]
    assert sum("20 requests" in reason for reason in reasons) == count
