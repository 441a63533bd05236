"""Guards cannot be bypassed, and no deploy or rollback removes one without a word."""

import re

import pytest
from msgspec.structs import replace

from manager.services.create import create_service
from manager.services.revisions import roll_back_to_revision
from manager.services.update import roll_back_service, update_service
from manager.stacks.manual_rollback import roll_back_stack
from skep.api.access.principal import SYSTEM
from skep.api.errors import InvalidArgument
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.deploys.stacks import StackRollbackRequest
from tests.unit.manager.stacks.harness import CANARY, Shop, service, stack

OPEN = {"skep.http.port": "80,81"}
GUARDED = {**OPEN, "skep.http.allowed-addresses": "10.0.0.0/8"}
CLOSED = {**OPEN, "skep.http.maintenance": "true"}
HOST_PORT = PortConfig(TargetPort=81, PublishMode="host")


@pytest.fixture
def shop():
    cluster = Shop()
    yield cluster
    cluster.close()


def update(shop, spec):
    stored = shop.get("web")
    return shop.call(update_service(shop.env, stored.id, stored.meta.version_index, spec)).Warnings


@pytest.mark.parametrize(
    ("labels", "port", "reason"),
    [
        (GUARDED, HOST_PORT, "port 81 is published with mode=host"),
        ({**OPEN, "skep.http.maintenance": "on"}, HOST_PORT, "bypasses the gateway"),
        ({**GUARDED, "traefik.http.routers.a.rule": "Host(`a`)"}, None, "Traefik's requests"),
        ({"skep.http.allowed-addresses": "10.0.0.0/8"}, None, "it needs skep.http.port"),
    ],
)
def test_way_around_a_guard_is_refused_at_create_and_update(shop, labels, port, reason):
    spec = service("web", labels=labels, port=port)
    with pytest.raises(InvalidArgument, match=reason):
        shop.call(create_service(shop.env, spec))

    shop.deploy(stack(service("web", labels=GUARDED)))
    with pytest.raises(InvalidArgument, match=reason):
        update(shop, spec)


def test_guard_is_refused_while_a_canary_has_old_tasks_with_a_host_port(shop):
    shop.deploy(stack(service("web", labels=OPEN | CANARY, port=HOST_PORT)))

    with pytest.raises(InvalidArgument, match="the old tasks of the rollout publish port 81"):
        update(shop, service("web", "v2", labels=GUARDED | CANARY))


def test_revision_with_a_host_port_cannot_return_under_a_guard(shop):
    shop.deploy(stack(service("web", labels=OPEN, port=HOST_PORT)))
    warnings = update(shop, service("web", "v2", labels=GUARDED))
    assert any("port 81 stays unguarded until they are replaced" in text for text in warnings)

    with pytest.raises(InvalidArgument, match="bypasses the gateway"):
        shop.call(roll_back_to_revision(shop.env, "shop_web", 1, SYSTEM))


def test_other_published_port_is_named_once(shop):
    spec = service("web", labels=GUARDED, port=PortConfig(TargetPort=22, PublishMode="host"))

    (warning,) = shop.call(create_service(shop.env, spec)).Warnings

    assert warning.endswith("guards only skep.http.port, not the published 22/tcp")
    assert not update(shop, replace(spec, Labels={**spec.Labels, "a": "b"}))


def test_plan_and_rollbacks_name_a_guard_that_they_remove(shop):
    shop.deploy(stack(service("web", labels=OPEN)))
    assert shop.plan(stack(service("web", labels=GUARDED))).Hazards == []
    shop.deploy(stack(service("web", labels=GUARDED)))

    (hazard,) = shop.plan(stack(service("web", labels=OPEN))).Hazards
    assert (hazard.Kind, hazard.Object) == ("access", "service shop_web")
    assert "loses the label skep.http.allowed-addresses" in hazard.Message
    response = shop.call(roll_back_stack(shop.env, "shop", StackRollbackRequest(), SYSTEM))
    assert response.Hazards == [hazard]

    shop.settle()
    update(shop, service("web", labels=GUARDED))
    version = shop.get("web").meta.version_index
    (warning,) = shop.call(roll_back_service(shop.env, "shop_web", version)).Warnings
    assert hazard.Message in warning


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (GUARDED, OPEN, ["and admits the clients that skep.http.allowed-addresses kept out"]),
        (CLOSED, OPEN, ["and admits the clients that skep.http.maintenance kept out"]),
        (CLOSED, {**OPEN, "skep.http.maintenance": "false"}, []),
    ],
)
def test_update_names_a_guard_that_its_spec_omits(shop, old, new, expected):
    shop.deploy(stack(service("web", labels=old)))

    warnings = update(shop, service("web", labels=new)) or []

    assert [re.split("[:,] ", warning)[1] for warning in warnings] == expected


def test_update_names_a_published_port_that_loses_its_guards(shop):
    port = PortConfig(TargetPort=81, PublishedPort=8001)
    shop.deploy(stack(service("web", labels=GUARDED, port=port)))

    warnings = update(shop, service("web", labels={**GUARDED, "skep.http.port": "80"}, port=port))

    assert any("its published port 8001 loses its guards" in warning for warning in warnings)


def test_plan_names_a_published_port_that_loses_its_guards(shop):
    port = PortConfig(TargetPort=81, PublishedPort=8001)
    shop.deploy(stack(service("web", labels=GUARDED, port=port)))

    plan = shop.plan(stack(service("web", labels={**GUARDED, "skep.http.port": "80"}, port=port)))

    (hazard,) = plan.Hazards
    assert (hazard.Kind, hazard.Message) == ("access", "its published port 8001 loses its guards")
    assert any(warning.endswith("not the published 8001/tcp") for warning in plan.Warnings)
