"""Synced secrets in a create, an update, a rotation and a stack's deploy."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.secrets.kinds import SECRET
from manager.secrets.rollback import roll_back_secret_or_config
from manager.secrets.rotate import plan_rotation, rotate_secret_or_config
from manager.stacks.core.refusals import StackRefused
from manager.stacks.deploy import deploy_stack
from skep.api.access.principal import SYSTEM
from skep.api.errors import InvalidArgument
from skep.api.types.deploys.stacks import StackDeployRequest, StackDeployResponse, StackSpec
from skep.api.types.objects import Driver
from skep.api.types.secrets import FileTarget, SecretReference, SecretSpec
from skep.vault.errors import VaultSealed
from tests.stateful import synced
from tests.stateful.cluster import Cluster
from tests.stateful.generated import deploy
from tests.stateful.specs import KINDS, with_container
from tests.stateful.synced import INTERVAL_S, PATH, build_spec, get_values, put_pair


@pytest.mark.parametrize(
    ("spec", "reason"),
    [
        (build_spec("db"), 'no field "db"'),
        (build_spec("db", path="secret/db"), "no value at secret/db"),
        (build_spec("db", pth="secret/db"), 'no option "pth"'),
        (replace(build_spec("db"), Data=b"x"), "takes no data"),
        (replace(build_spec("db"), Labels={"com.docker.stack.namespace": "*"}), "an identity"),
    ],
)
def test_failed_create_leaves_nothing(cluster: Cluster, spec: SecretSpec, reason: str) -> None:
    version = cluster.view.version

    with pytest.raises(InvalidArgument, match=reason):
        deploy(cluster, spec)

    assert cluster.view.version == version


def test_invalid_template_in_vault_is_not_quoted(cluster: Cluster) -> None:
    cluster.leader.vault.values["secret/db"] = {"db": "{{hunter2}}"}

    with pytest.raises(InvalidArgument, match="not a valid template") as raised:
        deploy(cluster, replace(build_spec("db", path="secret/db"), Templating=Driver("golang")))

    assert "hunter2" not in raised.value.message


def test_same_spec_needs_no_vault_and_another_path_is_a_new_version(cluster: Cluster) -> None:
    vault, first = cluster.leader.vault, cluster.view.secrets.find(name="key")
    vault.error = VaultSealed("Vault is sealed")
    assert deploy(cluster, build_spec("key", interval="2s")).id == first.id
    vault.error, vault.values["secret/other"] = None, {"key": "7"}

    assert deploy(cluster, build_spec("key", path="secret/other")).spec.Data == b"7"

    vault.values["secret/other"] = {"key": "8"}
    cluster.wait(INTERVAL_S)
    assert get_values(cluster) == [1, 8]


def test_rotate_syncs_the_pair_now_even_after_a_rollback(cluster: Cluster) -> None:
    put_pair(cluster, 2)
    plan = cluster.call(plan_rotation(cluster.env, SECRET, "key", None))
    assert (plan.Version, [u.Tasks for u in plan.Updates], get_values(cluster)) == (2, [2], [1, 1])

    for number in (2, 4):
        response = cluster.call(rotate_secret_or_config(cluster.env, SECRET, "key", None, SYSTEM))

        assert (response.Version, response.Services) == (number, ["web"])
        assert response.Warnings == ["secret cert reads the same path, and gets a new version too"]
        assert get_values(cluster) == [2, 2]
        synced.check_pairs_match(cluster)
        cluster.call(roll_back_secret_or_config(cluster.env, SECRET, "cert", 0, SYSTEM))


def test_rotate_refuses_a_file(cluster: Cluster) -> None:
    with pytest.raises(InvalidArgument, match="it follows Vault"):
        cluster.call(rotate_secret_or_config(cluster.env, SECRET, "key", b"9", SYSTEM))


def deploy_shop(cluster: Cluster, path: str) -> StackDeployResponse:
    reference = SecretReference(SecretName="shop_key", File=FileTarget(Name="key"))
    service = replace(with_container(KINDS["plain"], Secrets=[reference]), Name="shop_web")
    secret = build_spec("shop_key", field="key", path=path)
    request = StackDeployRequest(Spec=StackSpec(Name="shop", Services=[service], Secrets=[secret]))
    return cluster.call(deploy_stack(cluster.env, request, SYSTEM))


def test_stack_reads_with_its_own_identity_and_a_deploy_keeps_a_synced_value(
    cluster: Cluster,
) -> None:
    with pytest.raises(StackRefused, match="secret shop_key: Vault has no value"):
        deploy_shop(cluster, "secret/typo")
    deploy_shop(cluster, PATH)
    cluster.wait(30)
    put_pair(cluster, 2)
    cluster.wait(60)

    response = deploy_shop(cluster, PATH)

    assert response.Changes == []
    assert cluster.view.secrets.find(name="shop_key").spec.Data == b"2"
    assert {stack for _, stack, _ in cluster.leader.vault.reads} == {"_", "shop"}
