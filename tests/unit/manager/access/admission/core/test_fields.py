"""Each field of a service is harmless, or needs an entitlement or an administrator."""

import pytest
from msgspec.structs import fields

from manager.access.admission.core.fields import (
    RULES,
    list_node_label_requirements,
    list_service_requirements,
)
from manager.access.admission.core.networks import NETWORK_SPEC_RULES
from manager.access.admission.core.secrets_and_configs import SECRET_AND_CONFIG_RULES
from manager.state.core.service_spec import with_defaults
from skep.api.access.rights import Requirement
from skep.api.labels.check import LABELS
from skep.api.labels.row import Access, LabelScope
from skep.api.types.auth.access import Entitlement
from skep.api.types.cluster_networks import NetworkSpec
from skep.api.types.configs import ConfigSpec
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from tests.unit.manager.access.admission.harness import (
    SHOP,
    container,
    labels,
    local_volume,
    mount,
    network,
    port,
    refused,
    task,
)
from tests.unit.manager.access.admission.unsafe_specs import ENTITLED, RESERVED


@pytest.mark.parametrize(
    ("kind", "rules"),
    [
        *RULES.items(),
        (NetworkSpec, NETWORK_SPEC_RULES),
        (SecretSpec, SECRET_AND_CONFIG_RULES),
        (ConfigSpec, SECRET_AND_CONFIG_RULES),
    ],
)
def test_every_field_has_a_rule(kind, rules):
    assert {field.name for field in fields(kind)} - rules.keys() == set()


def test_every_label_that_users_set_has_a_decision():
    scopes = {LabelScope.SERVICE, LabelScope.SECRET, LabelScope.NETWORK, LabelScope.VOLUME}
    settable = {
        k for k, label in LABELS.items() if scopes & {*label.scopes} and not label.is_internal
    }
    assert settable == {k for k, label in LABELS.items() if label.access is not Access.ADMIN}


@pytest.mark.parametrize("label", [r for r in LABELS.values() if LabelScope.VOLUME in r.scopes])
def test_row_of_a_volume_label_says_who_may_set_it(label):
    requirements = list_node_label_requirements({label.name: "x"}, "shop", "")

    assert (label.access is Access.ADMIN) == bool(requirements)


def test_entitled_fields_are_refused_at_create_and_update(teams):
    stored = teams.create("alice", "shop_web")
    for entitlement, change in ENTITLED.values():
        with refused(f"alice lacks the entitlement '{entitlement}', which .* of service shop_new"):
            teams.create("alice", "shop_new", change)
        with refused(f"alice lacks the entitlement '{entitlement}', which .* of service shop_web"):
            teams.change("alice", "shop_web", change)
    assert [service.spec for service in teams.services] == [stored.spec]


def test_entitlement_allows_its_fields(teams):
    teams.create("erin", "shop_web")
    for _, change in ENTITLED.values():
        teams.change("erin", "shop_web", change, is_whole=True)
    assert teams.find("shop_web").spec.Labels == ENTITLED["webhook"][1]["Labels"]


def test_reserved_fields_need_an_administrator(teams):
    teams.create("erin", "shop_web")
    for name, change in RESERVED.items():
        is_vault = name == "token for Vault"
        reason = r"add \* to 'vault-paths'" if is_vault else "erin lacks the role admin"
        with refused(reason):
            teams.create("erin", "shop_new", change)
        with refused(reason):
            teams.change("erin", "shop_web", change)


def test_grant_in_the_whole_cluster_needs_entitlements_too(teams):
    with refused("carol lacks the entitlement 'host-paths'"):
        teams.create("carol", "tool", mount("bind", "/"))


@pytest.mark.parametrize(
    "change",
    [
        mount("bind", "/srv/shop", ReadOnly=True),
        mount("volume", "shop_data", "/data/{{.Task.Slot}}"),
        mount("tmpfs", ""),
        local_volume(type="tmpfs", device="tmpfs", o="size=1m"),
        network("none"),
        port(8000),
        container(CapabilityAdd=["CAP_CHOWN"], CapabilityDrop=["ALL"], OomScoreAdj=500),
        container(Ulimits=[{"Name": "nofile", "Soft": 1024, "Hard": 65536}]),
        container(Sysctls={"net.core.somaxconn": "1024"}),
        container(Privileges={"NoNewPrivileges": True, "Seccomp": {"Mode": "default"}}),
        task(LogDriver={"Name": "local", "Options": {"max-size": "1m"}}),
        labels({"skep.secrets.env.TOKEN": "token", "skep.rollout.check.errors": "a < b"}),
        labels({"skep.rollout.notify": "off"}),
        labels({"skep.rollout.notify": "", "skep.rollout.notify.secret": ""}),
    ],
)
def test_harmless_fields_need_nothing(teams, change):
    spec: ServiceSpec = with_defaults(teams.build("shop_web", change))
    assert list_service_requirements(spec, "shop", SHOP) == []


def test_safe_sysctl_needs_the_entitlement_on_the_hosts_network(teams):
    spec = teams.build("shop_web", network("host"), container(Sysctls={"net.core.somaxconn": "1"}))

    entitlements = {r.entitlement for r in list_service_requirements(spec, "shop", SHOP)}

    assert entitlements == {Entitlement.HOST_NAMESPACES, Entitlement.SECURITY_OPTIONS}


@pytest.mark.parametrize("address", ["", "off"])
def test_secret_for_notifications_needs_the_entitlement_without_an_address(teams, address):
    change = labels({"skep.rollout.notify": address, "skep.rollout.notify.secret": "shop_chat"})
    (requirement,) = list_service_requirements(teams.build("shop_web", change), "shop", SHOP)
    assert requirement == Requirement(
        "the label skep.rollout.notify.secret", Entitlement.DAEMON_REQUESTS
    )
