"""A closed port fails an update only with the defaults 0.5.0, or with `skep.readiness`."""

import pytest

from manager.orchestrator.core.readiness import choose_check
from manager.services.create import create_service
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.deploys.stacks import StackDefaults
from skep.process.times import SECOND_NS
from tests.unit.manager.stacks.harness import service, stack


@pytest.mark.parametrize(
    ("defaults", "labels", "options", "wait_s"),
    [
        ("0.4.0", {}, {}, 90),
        ("0.4.0", {}, {"Deadline": 40 * SECOND_NS}, 20),
        ("0.4.0", {"skep.readiness": "listen"}, {}, None),
        ("0.5.0", {}, {}, None),
    ],
)
def test_closed_port_only_delays_a_stack_with_old_defaults(shop, defaults, labels, options, wait_s):
    shop.set_level(CompatibilityLevel.V0_5)
    shop.deploy(stack(service("web", labels=labels)), Defaults=StackDefaults(defaults), **options)

    assert choose_check(shop.view, shop.get("web"), has_rollout=False).closed_wait_s == wait_s


def test_closed_port_only_delays_a_service_of_docker(shop):
    shop.set_level(CompatibilityLevel.V0_5)
    shop.call(create_service(shop.env, service("web")))

    assert choose_check(shop.view, shop.get("web"), has_rollout=True).closed_wait_s == 30


def test_older_level_checks_no_ports(shop):
    shop.set_level(CompatibilityLevel.V0_4)
    shop.deploy(stack(service("web")))

    assert choose_check(shop.view, shop.get("web"), has_rollout=True) is None
