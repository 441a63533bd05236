"""A node without a session may enforce old guards, and the managers say so."""

import pytest
from msgspec.structs import replace

from manager.gateway.core.status import build_gateway_status
from manager.secrets.kinds import SECRET
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.update import update_service
from skep.api.access.principal import SYSTEM
from tests.unit.manager.stacks.harness import Shop, service, stack

LOGIN = {"skep.http.port": "80", "skep.http.basic-auth-secret": "key"}
HASH = b":$apr1$salt$" + b"a" * 22
MESSAGE = "host-w2 has no session with the leader"


@pytest.fixture
def shop():
    cluster = Shop()
    cluster.deploy(stack(service("web", labels=LOGIN), key=b"alice" + HASH))
    cluster.wait(100)
    cluster.cut_off("w2", loses_power=False)
    cluster.wait(20)
    yield cluster
    cluster.close()


def count_problems(shop):
    problems = build_gateway_status(shop.view, {}, shop.clock.now_ns()).Problems
    return sum(MESSAGE in problem for problem in problems)


def rotate(shop):
    rotation = rotate_secret_or_config(shop.env, SECRET, "shop_key", b"bob" + HASH, SYSTEM)
    return shop.call(rotation).Warnings


def deploy_password(shop):
    return shop.start(stack(service("web", labels=LOGIN), key=b"bob" + HASH)).Warnings


def add_label(shop, name="skep.http.allowed-addresses"):
    web = shop.get("web")
    spec = replace(web.spec, Labels={**web.spec.Labels, name: "10.0.0.1"})
    return shop.call(update_service(shop.env, web.id, web.meta.version_index, spec)).Warnings


@pytest.mark.parametrize("change", [rotate, deploy_password, add_label])
def test_changed_guard_is_a_warning_and_a_problem_until_the_node_returns(shop, change):
    assert sum(MESSAGE in warning for warning in change(shop) or ()) == 1

    shop.wait(300)
    shop.replace_leader(1, from_snapshot=True)
    shop.wait(60)
    assert count_problems(shop) == 1

    shop.reconnect("w2")
    shop.wait(10)
    assert count_problems(shop) == 0


def test_node_that_has_the_present_guards_is_no_problem(shop):
    shop.wait(300)

    assert count_problems(shop) == 0
    assert not add_label(shop, "owner")
