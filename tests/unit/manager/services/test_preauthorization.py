"""A refused request reaches neither a registry nor Vault."""

import pytest

from manager.services.revisions import roll_back_to_revision
from manager.stacks.core.refusals import StackRefused
from manager.trust.policy import apply_policy, explain_verdict
from skep.api.access.principal import SYSTEM
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from tests.support.trust_policies import policy
from tests.unit.manager.access.admission.harness import (
    LOGIN,
    container,
    labels,
    mount,
    network,
    refused,
    vault,
)

BIND = mount("bind", "/etc")
V1, V2 = container(Image="reg.test/web:1"), container(Image="reg.test/web:2")


@pytest.fixture
def registry(teams):
    teams.call(apply_policy(teams.env, policy({"reg.test/*": "warn release"})))
    return teams.call(teams.env.open_image_verifier())


def test_refused_write_asks_no_registry(teams, registry):
    teams.create("erin", "shop_web", V1, BIND)
    teams.change("erin", "shop_web", V2, is_whole=True)
    assert len(registry.requests) == 2
    for write in (
        lambda: teams.create("alice", "shop_new", V1, BIND),
        lambda: teams.change("alice", "shop_web", V1, BIND),
        lambda: teams.undo("alice", "shop_web"),
        lambda: teams.call(roll_back_to_revision(teams.env_of("alice"), "shop_web", 1, SYSTEM)),
        lambda: teams.start_as("alice", teams.build("shop_new", V1, BIND)),
    ):
        with refused("host-paths"):
            write()
    assert len(registry.requests) == 2


def test_leader_asks_no_local_registry_for_a_scope(teams, registry):
    teams.call(apply_policy(teams.env, policy({"*": "warn release"})))
    image = "localhost:5000/web:1"

    with refused("daemon-requests"):
        teams.create("alice", "shop_web", container(Image=image))
    with refused("daemon-requests"):
        teams.call(explain_verdict(teams.env_of("alice"), image, ""))

    assert registry.requests == []


def test_refused_deploy_does_not_read_vault(teams):
    teams.leader.vault.values["secret/data/shop/db"] = {"password": "x"}
    own, foreign = (teams.build_secret(s, vault(f"secret/data/{s}/db")) for s in ("shop", "other"))
    with refused("host-paths"):
        teams.start_as("alice", teams.build("shop_web", BIND), Secrets=[own])
    with refused("vault-paths"):
        teams.start_as("alice", teams.build("shop_web"), Secrets=[own, foreign])
    assert teams.leader.vault.reads == []
    teams.start_as("alice", teams.build("shop_web"), Secrets=[own])
    assert teams.view.secrets.find(name="shop").spec.Data == b'{"password":"x"}'


@pytest.mark.parametrize("mode", ["synced", "leased"])
def test_stack_with_driver_options_for_vault_can_be_deployed_again(teams, mode):
    teams.leader.vault.values["secret/data/shop/db"] = {"password": "x"}
    secrets = [
        teams.build_secret("shop_key", vault("secret/data/shop/db")),
        teams.build_secret("shop_db", vault("secret/data/shop/db", mode=mode)),
    ]
    teams.start_as("alice", teams.build("shop_web", V1), Secrets=secrets)
    teams.wait(30)

    response = teams.start_as("alice", teams.build("shop_web", V2), Secrets=secrets)

    assert [change.Name for change in response.Changes] == ["shop_web"]


@pytest.mark.parametrize(
    ("name", "registry_name"), [("blog_web", "reg.test"), ("shop_web", "x.test")]
)
def test_faulty_deploy_does_not_send_stored_credentials(teams, registry, name, registry_name):
    teams.call(apply_policy(teams.env, policy({"*": "warn release"})))
    teams.apply(Images=["reg.test/*", "x.test/*"])
    teams.create("root", name, V1, labels({NAMESPACE_LABEL: name[:4]}), auth=LOGIN)
    image = container(Image=f"{registry_name}/web:2")

    with pytest.raises(StackRefused):
        teams.start_as("alice", teams.build(name, image, network("missing")))

    assert registry.requests[1:] == [(f"{registry_name}/web:2", "")]
