"""Owners of secrets and configs, their sources, and the services that a new version changes."""

import pytest
from msgspec.structs import replace

from manager.secrets.kinds import SECRET
from manager.secrets.operations import remove_object, update_object, update_secret_or_config
from manager.secrets.rollback import roll_back_secret_or_config
from manager.secrets.rotate import plan_rotation
from manager.services.create import create_service
from manager.state.queries.secret_versions import format_old_version_name
from skep.api.access.principal import SYSTEM
from skep.api.errors import Conflict, InvalidArgument
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, StackSpec
from skep.api.types.secrets import SecretSpec
from tests.fakes.dns_zones import format_zone
from tests.fakes.web_certificates import make_certificate
from tests.unit.manager.access.admission.harness import (
    CANARY,
    IN_SHOP,
    container,
    labels,
    mount,
    refused,
    secret,
    vault,
)


def relabel(teams, user, name, values):
    stored = teams.view.secrets.find(name=name)
    spec = SecretSpec(Name=name, Labels=values)
    teams.call(update_object(teams.env_of(user), SECRET, name, stored.meta.version_index, spec))


def test_all_versions_keep_their_owner(teams):
    teams.add_secret("alice", "token")
    teams.create("alice", "shop_web", secret("token"))
    teams.rotate("alice", "token", b"2")
    teams.rotate("root", "token", b"3")
    teams.call(roll_back_secret_or_config(teams.env_of("alice"), SECRET, "token", 0, SYSTEM))
    assert [version.owner for version in teams.view.secrets] == ["shop"] * 3
    with refused("only an administrator may move"):
        relabel(teams, "alice", "token", {NAMESPACE_LABEL: "blog"})


@pytest.mark.parametrize(("user", "name"), [("bob", "blog_key"), ("root", "shared")])
def test_others_secret_cannot_change(teams, user, name):
    teams.add_secret(user, name)
    with refused(f"alice lacks the right 'update secret' on {name}"):
        teams.rotate("alice", name)
    with refused(f"alice lacks the right 'delete secret' on {name}"):
        teams.call(remove_object(teams.env_of("alice"), SECRET, name))


def test_name_with_another_scopes_older_versions_is_refused(teams):
    teams.add_secret("bob", "token")
    teams.rotate("bob", "token")
    teams.call(remove_object(teams.env_of("bob"), SECRET, "token"))
    with refused("alice lacks the right 'update secret' on token"):
        teams.add_secret("alice", "token")


def test_listed_name_and_name_in_a_swarm_label_are_refused(teams):
    def set_label(tx):
        (cluster,) = tx.clusters
        tx.clusters.update(
            replace(cluster, spec=replace(cluster.spec, Labels={"skep.vault.ca": "ca"}))
        )

    teams.call(teams.env.store.update(set_label))
    with refused("a scope lists shared in 'secrets'"):
        teams.add_secret("alice", "shared")
    with refused("the swarm's use of secret CA"):
        teams.add_secret("alice", "CA", {"Data": make_certificate("vault.test").chain})


def test_scope_gets_no_version_of_the_dns_credentials_even_if_it_lists_them(teams):
    def set_label(tx):
        (cluster,) = tx.clusters
        spec = replace(cluster.spec, Labels={"skep.acme.dns": "shared"})
        tx.clusters.update(replace(cluster, spec=spec))

    teams.add_secret("root", "shared", {"Data": format_zone()})
    teams.call(teams.env.store.update(set_label))
    teams.rotate("root", "shared", format_zone(ttl=120))

    first, second = teams.view.secrets
    for version in (first, second):
        reference = {"SecretID": version.id, "SecretName": "shared", "File": {"Name": "zones"}}
        with refused("the swarm's DNS credentials"):
            teams.create("alice", "shop_web", container(Secrets=[reference]))


def test_only_skep_sets_the_version_label(teams):
    with refused("the label skep.version-of"):
        teams.add_secret("alice", "token.old", labels({"skep.version-of": "token"}))
    teams.add_secret("alice", "token.old")
    for original in ("token", "token.old"):
        with refused("the label skep.version-of"):
            relabel(teams, "alice", "token.old", {"skep.version-of": original})


@pytest.mark.parametrize(
    "use",
    [
        secret("token"),
        labels({"skep.rollout.notify": "http://receiver", "skep.rollout.notify.secret": "token"}),
    ],
)
def test_new_version_needs_the_entitlements_of_its_services(teams, use):
    teams.add_secret("alice", "token")
    teams.create("erin", "shop_web", use, mount("bind", "/etc"))
    with refused("alice lacks the entitlement .* of service shop_web"):
        teams.rotate("alice", "token")
    with refused("alice lacks the entitlement"):
        teams.call(plan_rotation(teams.env_of("alice"), SECRET, "token", b"new"))
    teams.rotate("erin", "token")


def test_new_version_does_not_reach_a_service_outside_the_scope(teams):
    teams.add_secret("alice", "token")
    teams.create("root", "backup", secret("token"))
    with refused("'update secret' for all services that use token"):
        teams.rotate("alice", "token")


def test_plugin_needs_an_entitlement_and_a_generated_value_none(teams):
    with refused("daemon-requests"):
        teams.add_secret("alice", "token", {"Data": "", "Driver": {"Name": "sops"}})
    generated = {
        "Data": "",
        "Driver": {"Name": "generate"},
        "Labels": {"skep.generate": "password"},
    }
    teams.add_secret("alice", "token", generated)


@pytest.mark.parametrize(
    "source",
    [
        vault("secret/data/blog/db"),
        vault("secret/data/shop2/db"),
        vault("secret/data/shop"),
        vault("secret/data/{{.Service.Name}}/db", mode="leased"),
        vault("secret/data/shop{{.Task.Slot}}/db", mode="leased"),
    ],
)
def test_vault_is_not_read_outside_the_scopes_paths(teams, source):
    with refused("outside the scope's vault-paths"):
        teams.add_secret("erin", "token", source)
    assert teams.leader.vault.reads == []


@pytest.mark.parametrize("rest", ["../blog/db", "%2e%2e/blog/db", "/db", "..\\blog"])
def test_vault_path_cannot_leave_its_prefix(teams, rest):
    with pytest.raises(InvalidArgument, match="write a path of Vault's API"):
        teams.add_secret("alice", "token", vault(f"secret/data/shop/{rest}"))


@pytest.mark.parametrize("query", ["x=1", "version=1&x=1", "version=1/../../blog/db"])
def test_vault_path_has_no_query_but_a_version(teams, query):
    with pytest.raises(InvalidArgument, match="the only query is"):
        teams.add_secret("alice", "token", vault(f"secret/data/shop/db?{query}"))


def test_vault_is_read_with_the_owners_identity_until_the_path_is_withdrawn(teams):
    teams.leader.vault.values["secret/data/shop/db"] = {"password": "x"}
    teams.add_secret("alice", "token", vault("secret/data/shop/db"))
    teams.rotate("alice", "token", None)
    teams.add_secret(
        "alice", "lease", IN_SHOP, vault("secret/data/shop/{{.Task.Slot}}", mode="leased")
    )
    with refused("vault-paths"):
        relabel(teams, "alice", "token", {"skep.vault.path": "secret/data/blog/db"})
    teams.apply(VaultPaths=[])
    with refused("vault-paths"):
        teams.rotate("alice", "token", None)
    assert [read[1:] for read in teams.leader.vault.reads] == [("shop", "secret/data/shop/db")] * 2


def test_name_of_a_future_older_version_is_refused(teams):
    teams.add_secret("root", "shared")
    name = format_old_version_name("shared", teams.view.secrets.find(name="shared").id)
    with refused("is the id of another object"):
        teams.add_secret("alice", name)


def test_administrator_does_not_continue_the_versions_of_a_scope(teams):
    teams.add_secret("alice", "infra_db")
    teams.rotate("alice", "infra_db")
    in_infra = teams.build_secret("infra_db", labels({NAMESPACE_LABEL: "infra"}))
    version = teams.view.secrets.find(name="infra_db").meta.version_index
    with pytest.raises(Conflict, match="belongs to the stack shop"):
        teams.call(
            update_secret_or_config(teams.env, SECRET, "infra_db", version, in_infra, SYSTEM)
        )
    teams.call(remove_object(teams.env_of("alice"), SECRET, "infra_db"))

    with pytest.raises(Conflict, match="belongs to the stack shop"):
        teams.add_secret("root", "infra_db")
    stack = StackSpec(Name="infra", Services=[teams.build("infra_web")], Secrets=[in_infra])
    assert "belongs to the stack shop" in teams.plan(stack).Errors[0]
    teams.add_secret("alice", "infra_db")


def test_older_version_does_not_lead_to_a_secret_that_has_moved(teams):
    teams.add_secret("root", "db", IN_SHOP)
    older_id = teams.view.secrets.find(name="db").id
    teams.rotate("root", "db")
    relabel(teams, "root", "db", {NAMESPACE_LABEL: "blog"})
    spec = teams.build("shop_web", secret("db"))
    references = spec.TaskTemplate.ContainerSpec.Secrets
    references[0] = replace(references[0], SecretID=older_id)
    with refused("'use secret' on db"):
        teams.call(create_service(teams.env_of("alice"), spec))


def test_label_cannot_come_to_mean_a_secret_of_another_scope(teams):
    teams.add_secret("erin", "admin_token")
    webhook = {
        "skep.rollout.notify": "http://hook.test",
        "skep.rollout.notify.secret": "admin_token",
    }
    with refused("shop_admin_token is reserved"):
        teams.create("erin", "shop_web", IN_SHOP, labels({**CANARY, **webhook}))
