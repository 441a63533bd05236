"""No automatic rollback opens a service, and its result names the guards that it has kept."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.gateway.core.options import build_options
from manager.rollouts.core.machine import RolloutCommand
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.configs import ConfigSpec
from skep.api.types.deploys.stacks import DeployState, StackDefaults, StackSpec
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import UpdateConfig
from tests.unit.manager.stacks.harness import BROKEN, CANARY, Shop, service, stack

PORT, LIST, MAINTENANCE = "skep.http.port", "skep.http.allowed-addresses", "skep.http.maintenance"
OPEN = {PORT: "80"}
OFFICE = {**OPEN, LIST: "10.0.0.0/8"}
CLOSED = {**OPEN, MAINTENANCE: "true"}
LOGIN = {**OPEN, "skep.http.basic-auth-secret": "users"}
WATCHED = {"skep.auto-rollback": "5m"}
ROLLS_BACK = UpdateConfig(FailureAction="rollback")


def web(image: str, labels: dict[str, str], user: str = "", **options) -> StackSpec:
    data = f"{user}:$apr1$salt${'a' * 22}".encode()
    secrets = [SecretSpec(Name="shop_users", Data=data)] if user else []
    return replace(stack(service("web", image, labels=labels, **options)), Secrets=secrets)


def get_http_labels(shop: Shop) -> dict[str, str]:
    return {k: v for k, v in shop.get("web").spec.Labels.items() if k.startswith("skep.http.")}


def list_users(shop: Shop) -> list[str]:
    return [*dict(build_options(shop.view, shop.get("web").spec.Labels).passwords.hashes)]


def relabel(shop: Shop, labels: dict[str, str]) -> None:
    spec = shop.get("web").spec
    others = {k: v for k, v in spec.Labels.items() if not k.startswith("skep.http.")}
    shop.update("web", replace(spec, Labels=others | labels))


def fail_update(shop: Shop, labels: dict[str, str]) -> str:
    shop.update("web", replace(service("web", BROKEN, labels=labels), UpdateConfig=ROLLS_BACK))
    shop.wait(100)
    return shop.get("web").update_status.Message


def fail_in_watch_period(shop: Shop) -> DeployState:
    for _ in range(2):
        shop.crash("web")
        shop.wait(30)
    return shop.settle()


@pytest.mark.slow_cases
@pytest.mark.parametrize(("guarded", "label"), [(OFFICE, LIST), (CLOSED, MAINTENANCE)])
@pytest.mark.parametrize("aborts_canary", [True, False])
def test_abort_keeps_a_guard_that_was_set_during_the_canary(shop, guarded, label, aborts_canary):
    shop.deploy(web("v1", OPEN | CANARY))
    shop.deploy(web("v2", OPEN | CANARY))
    relabel(shop, guarded)

    if aborts_canary:
        shop.control("web", RolloutCommand.ABORT)
    else:
        shop.roll_back()

    assert (shop.settle(), shop.images["web"]) == ("rolled_back", ["v1", "v1"])
    assert get_http_labels(shop) == guarded
    assert f"service shop_web: clients are still kept out by {label}" in shop.revision.Reason


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("old", "failed", "result", "is_named"),
    [
        (OPEN, CLOSED, CLOSED, True),
        (OFFICE, OPEN, OFFICE, True),
        (OFFICE, OFFICE, OFFICE, False),
        (OFFICE, CLOSED, OFFICE | CLOSED, True),
        (OFFICE, {**OPEN, LIST: "192.0.2.1"}, {**OPEN, LIST: "192.0.2.1"}, True),
        (OFFICE, {**OPEN, LIST: "0.0.0.0/0,::/0"}, OFFICE, False),
        ({**OPEN, "skep.http.trusted-proxies": "0.0.0.0/1"}, OFFICE, OFFICE, True),
        ({**CLOSED, f"{MAINTENANCE}.allowed-addresses": "10.0.0.1"}, CLOSED, CLOSED, True),
        ({}, OFFICE, OFFICE, True),
    ],
)
@pytest.mark.parametrize("is_deploy", [True, False])
def test_failed_change_ends_with_the_guards_of_both_specs(
    shop, old, failed, result, is_named, is_deploy
):
    shop.deploy(web("v1", old))

    if is_deploy:
        assert shop.deploy(web(BROKEN, failed)) is DeployState.ROLLED_BACK
    reason = shop.revision.Reason if is_deploy else fail_update(shop, failed)

    assert (shop.images["web"], get_http_labels(shop)) == (["v1", "v1"], result)
    assert ("kept out by" in reason) is is_named


def test_guard_is_named_once_if_the_service_rolls_back_before_its_stack(shop):
    shop.deploy(web("v1", OPEN))

    shop.deploy(stack(replace(service("web", BROKEN, labels=CLOSED), UpdateConfig=ROLLS_BACK)))

    assert (get_http_labels(shop), shop.revision.Reason.count("kept out by")) == (CLOSED, 1)


def test_published_port_stays_guarded_if_it_returns_to_another_port_of_the_tasks(shop):
    shop.deploy(web("v1", {}, port=PortConfig(TargetPort=3000, PublishedPort=8080)))

    shop.deploy(web(BROKEN, OFFICE, port=PortConfig(TargetPort=80, PublishedPort=8080)))

    assert get_http_labels(shop) == {**OFFICE, PORT: "3000"}


@pytest.mark.parametrize("is_deploy", [True, False])
def test_spec_that_would_bypass_a_guard_is_not_restored(shop, is_deploy):
    shop.deploy(web("v1", OPEN, port=PortConfig(TargetPort=80, PublishMode="host")))

    if is_deploy:
        assert shop.deploy(web(BROKEN, OFFICE)) is DeployState.ROLLBACK_FAILED
    reason = shop.revision.Reason if is_deploy else fail_update(shop, OFFICE)

    assert (get_http_labels(shop), shop.get("web").spec.EndpointSpec.Ports) == (OFFICE, [])
    assert "bypasses the gateway" in reason


@pytest.mark.slow_cases
@pytest.mark.parametrize("defaults", [*StackDefaults])
@pytest.mark.parametrize("secrets", [(), ("shop_users",)])
@pytest.mark.parametrize("old_user", ["", "mallory"])
def test_failed_deploy_keeps_its_passwords(shop, defaults, secrets, old_user):
    old = web("v1", LOGIN, old_user, secrets=secrets) if old_user else web("v1", OPEN)
    shop.deploy(old, Defaults=defaults)

    assert shop.deploy(web(BROKEN, LOGIN, "alice", secrets=secrets)) is DeployState.ROLLED_BACK

    assert list_users(shop) == ["alice"]
    assert ("secret shop_users: it keeps its present passwords" in shop.revision.Reason) == bool(
        old_user
    )
    assert "not removed" not in shop.revision.Reason


def test_failed_deploy_keeps_its_maintenance_page(shop):
    shop.deploy(web("v1", OPEN))
    failing = web(BROKEN, {**CLOSED, f"{MAINTENANCE}.page": "page"})

    shop.deploy(replace(failing, Configs=[ConfigSpec(Name="shop_page", Data=b"Soon")]))

    assert build_options(shop.view, shop.get("web").spec.Labels).maintenance.body == b"Soon"
    assert "not removed" not in shop.revision.Reason


def test_watch_period_keeps_the_password_that_the_release_has_added(shop):
    shop.deploy(web("v1", OPEN | WATCHED))
    shop.deploy(web("v2", LOGIN | WATCHED, "alice"))

    assert (fail_in_watch_period(shop), shop.images["web"]) == ("rolled_back", ["v1", "v1"])
    assert list_users(shop) == ["alice"]
    assert "still kept out by skep.http.basic-auth-secret" in shop.revision.Reason


def test_watch_period_restores_a_guard_of_the_earlier_release(shop):
    shop.deploy(web("v1", OFFICE | WATCHED))
    shop.deploy(web("v2", OFFICE | WATCHED))
    relabel(shop, OPEN)

    assert (fail_in_watch_period(shop), get_http_labels(shop)) == ("rolled_back", OFFICE)
    assert f"clients are again kept out by {LIST}" in shop.revision.Reason


def test_new_password_file_is_no_hazard(shop):
    shop.deploy(web("v1", LOGIN, "mallory"))

    assert shop.plan(web("v1", LOGIN, "alice")).Hazards == []
