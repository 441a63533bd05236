"""The warnings about existing services and secrets that a new policy hinders."""

import pytest
from msgspec.structs import replace

from manager.access.admission.core.impact import list_impact
from manager.access.policy import apply_policy, remove_policy
from skep.api.labels.table.services import BUILT_FROM
from skep.api.types.auth.access import AccessPolicy, Entitlement, Grant, Quota
from skep.api.types.deploys.stack_builds import format_built_from
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from tests.unit.manager.access.admission.harness import (
    BLOG,
    IN_SHOP,
    SHOP,
    container,
    labels,
    mount,
    network,
    secret,
    vault,
)


def build_policy(*grants, **shop_limits):
    return AccessPolicy(Scopes=[replace(SHOP, **shop_limits), BLOG], Grants=[*grants])


def volume(name, stack):
    return mount("volume", name, VolumeOptions={"Labels": {NAMESPACE_LABEL: stack}})


@pytest.fixture
def cluster(teams):
    """Provide a cluster without a policy."""
    teams.call(remove_policy(teams.env))
    teams.add_secret("root", "license")
    teams.add_network("root", "front", Driver="overlay")
    return teams


@pytest.mark.parametrize(
    ("part", "warning", "remedy"),
    [
        (mount("volume", "old"), "the volume old, which has no stack label", {"Volumes": ["old"]}),
        (mount("volume", "blog_db"), "blog_db of the stack blog", {"Volumes": ["blog_db"]}),
        (secret("license"), "uses the secret license", {"Secrets": ["license"]}),
        (network("front"), "uses the network front", {"Networks": ["front"]}),
        (mount("bind", "/etc"), "the entitlement 'host-paths'", {"HostPaths": ["/etc"]}),
    ],
)
def test_first_policy_warns_until_the_scope_lists_the_object(cluster, part, warning, remedy):
    cluster.create("root", "shop_web", IN_SHOP, part)
    [actual] = list_impact(cluster.view, build_policy())
    assert actual.startswith("service shop_web ")
    assert warning in actual
    assert list_impact(cluster.view, build_policy(**remedy)) == []


def test_own_volume_and_granted_entitlement_cause_no_warning(cluster):
    mounts = volume("db", "shop"), mount("bind", "/etc", "/etc")
    anonymous = container(Mounts=[{"Type": "volume", "Target": "/cache"}])
    cluster.create("root", "shop_web", IN_SHOP, *mounts, anonymous)
    grant = Grant(User="erin", Role="deployer", Scope="shop", Entitlements=[Entitlement.HOST_PATHS])
    assert list_impact(cluster.view, build_policy(grant)) == []


def test_quota_warns_of_a_service_without_a_limit(cluster):
    cluster.create("root", "shop_web", IN_SHOP)
    [warning] = list_impact(cluster.view, build_policy(Quota=Quota(Memory="1g")))
    assert "has no limit for quota.memory" in warning


def test_secret_outside_the_vault_paths_is_named(cluster):
    cluster.leader.vault.values["secret/data/db"] = {"password": "x"}
    cluster.add_secret("root", "shop_db", IN_SHOP, vault("secret/data/db"))
    [warning] = list_impact(cluster.view, build_policy())
    assert warning.startswith("secret shop_db reads secret/data/db")
    assert list_impact(cluster.view, build_policy(VaultPaths=["*"])) == []


@pytest.mark.parametrize(("is_stateful", "state"), [("false", "runs"), ("true", "has claims")])
def test_excluded_node_is_named(cluster, is_stateful, state):
    stateful = labels({"skep.stateful": is_stateful})
    cluster.create("root", "shop_db", IN_SHOP, stateful, volume("shop_db", "shop"))
    cluster.wait(10)
    [warning] = list_impact(cluster.view, build_policy(Nodes=["node.labels.gpu == yes"]))
    assert warning.startswith(f"service shop_db {state} on ")


def test_only_the_policy_that_causes_an_effect_warns_of_it(cluster):
    cluster.create("root", "shop_web", IN_SHOP, secret("license"))

    def apply(**options):
        change = cluster.call(apply_policy(cluster.env, build_policy(), **options))
        return [warning for warning in change.Warnings if "license" in warning]

    assert apply(is_dry_run=True) == apply() != []
    assert apply() == []


def test_service_that_leaves_its_scope_loses_the_scopes_image_names(teams):
    teams.create("alice", "shop_web", container(Image="shop-web:1"))
    teams.create("alice", "shop_cache", container(Image="redis:8"))
    expected = [
        "service shop_web leaves the scope shop: if that scope built shop-web, new tasks look for "
        "it on Docker Hub instead"
    ]
    assert list_impact(teams.view, build_policy(Stacks=["shop"])) == []
    assert list_impact(teams.view, build_policy(Name="store")) == expected
    assert teams.call(remove_policy(teams.env)).Warnings[:1] == expected


@pytest.mark.parametrize("name", ["shop-web", "storefront", "registry.example.com/web"])
def test_service_that_leaves_its_scope_loses_the_image_that_a_deploy_built(teams, name):
    digest = "sha256:" + "a" * 64
    built = labels({BUILT_FROM.name: format_built_from("b" * 64, digest)})
    teams.create("alice", "shop_web", container(Image=f"{name}@{digest}"), built)
    teams.create("alice", "shop_cache", container(Image=f"redis@{digest}"))

    assert list_impact(teams.view, build_policy(Stacks=["shop"])) == []
    assert list_impact(teams.view, build_policy(Name="store")) == [
        f"service shop_web leaves the scope shop: if that scope built {name} and no registry has "
        "it, nodes reject new tasks until the image is built and deployed again"
    ]
