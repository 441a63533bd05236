"""Deploying a generated secret again keeps its value, unless the file asks for another."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object, update_secret_or_config
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.create import create_service
from manager.stacks.core.refusals import StackRefused
from manager.state.objects.secret import Secret
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import InvalidSpec, StaleVersion
from skep.api.types.deploys.stacks import DeployState, StackSpec
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec
from tests.fakes.service_cluster import service_cluster
from tests.stateful.generated import build_spec, deploy, with_secret
from tests.unit.manager.orchestrator.core.world import replicas, spec
from tests.unit.manager.stacks.harness import BROKEN, Shop, service

_AUTO = {"skep.rotate": "auto"}


def _build_stack(image: str = "v1", **options: str) -> StackSpec:
    web = service("web", image, secrets=("shop_key",))
    return StackSpec(Name="shop", Services=[web], Secrets=[build_spec("shop_key", **options)])


def _get_value(shop: Shop) -> bytes:
    """Return the value of the stack's secret, which its service must use."""
    secret = shop.view.secrets.find(name="shop_key")
    assert shop.get("web").spec.TaskTemplate.ContainerSpec.Secrets[0].SecretID == secret.id
    return secret.spec.Data


def test_update_keeps_the_value_and_stores_options_as_labels(shop: Shop) -> None:
    first = deploy(shop, build_spec("key"))

    second = deploy(shop, build_spec("key", length="32", renew="30d"))

    assert (second.id, second.spec.Data) == (first.id, first.spec.Data)
    assert second.spec.Labels == {"skep.generate.length": "32", "skep.generate.renew": "30d"}


def test_update_of_only_the_labels_keeps_the_driver(shop: Shop) -> None:
    first = deploy(shop, build_spec("key"))

    second = deploy(shop, SecretSpec(Name="key", Labels={"team": "a"}))

    assert second.spec == replace(first.spec, Labels={"team": "a"})


def test_update_with_another_format_gives_services_a_new_value(shop: Shop) -> None:
    web = replace(spec(replicas(1)), Name="shop_web")
    shop.call(create_service(shop.env, with_secret(web, deploy(shop, build_spec("shop_key")))))

    deploy(shop, build_spec("shop_key", format="hex", length="20"))

    assert len(bytes.fromhex(_get_value(shop).decode())) == 20


def test_outdated_update_creates_no_version(shop: Shop) -> None:
    first = deploy(shop, build_spec("key"))
    new = build_spec("key", format="hex")

    with pytest.raises(StaleVersion):
        shop.call(update_secret_or_config(shop.env, SECRET, "key", 1, new, SYSTEM))

    assert [*shop.view.secrets] == [first]


@pytest.mark.parametrize("is_to_file", [False, True])
def test_change_between_a_file_and_the_driver_needs_the_rotate_label(shop, is_to_file) -> None:
    specs = [SecretSpec(Name="key", Data=b"from a file"), build_spec("key")]
    old, new = reversed(specs) if is_to_file else specs
    deploy(shop, old)

    with pytest.raises(InvalidSpec, match=r"skep\.rotate=auto"):
        deploy(shop, new)
    stored = deploy(shop, replace(new, Labels=_AUTO)).spec

    assert (stored.Driver, stored.Data == b"from a file") == (new.Driver, is_to_file)


@pytest.mark.parametrize(
    ("label", "value", "is_new"),
    [
        ("skep.vault.path", "database/creds/b", True),
        ("skep.vault.grace", "1m", True),
        ("team", "shop", False),
    ],
)
def test_leased_secret_gets_a_version_if_it_asks_for_other_leases(shop, label, value, is_new):
    labels = {"skep.vault.mode": "leased", "skep.vault.path": "database/creds/a"}
    first = deploy(shop, SecretSpec(Name="db", Driver=Driver("vault"), Labels=labels))

    second = deploy(shop, replace(first.spec, Labels={**labels, label: value}))

    assert (second.id != first.id, second.spec.Labels[label]) == (is_new, value)


def test_data_beside_the_driver_is_refused(shop: Shop) -> None:
    with pytest.raises(InvalidSpec, match="takes no data"):
        deploy(shop, replace(build_spec("key"), Data=b"mine"))


def test_same_stack_again_changes_nothing_even_after_a_renewal(shop: Shop) -> None:
    stack = _build_stack(renew="200s")
    shop.deploy(stack)
    first = _get_value(shop)
    shop.wait(250)
    renewed = _get_value(shop)

    assert (shop.plan(stack).Changes, shop.start(stack).IsUnchanged) == ([], True)
    assert _get_value(shop) == renewed != first


def test_plan_of_a_new_generated_secret_can_be_deployed(shop: Shop) -> None:
    assert shop.deploy(_build_stack(), PlanID=shop.plan(_build_stack()).ID) is DeployState.DEPLOYED


def test_rollback_of_a_stack_restores_the_schedule_and_undoes_no_renewal(shop: Shop) -> None:
    shop.deploy(_build_stack("v1"))
    shop.deploy(_build_stack("v2", renew="200s"))
    shop.wait(250)
    renewed = _get_value(shop)

    assert shop.roll_back() is DeployState.DEPLOYED
    shop.wait(250)

    assert (shop.images, _get_value(shop)) == ({"web": ["v1", "v1"]}, renewed)


def test_failed_deploy_of_another_format_restores_the_value(shop: Shop) -> None:
    shop.deploy(_build_stack())
    first = _get_value(shop)

    assert shop.deploy(_build_stack(BROKEN, format="hex")) is DeployState.ROLLED_BACK

    assert _get_value(shop) == first


def test_value_outlasts_a_failed_first_deploy(shop: Shop) -> None:
    shop.start(_build_stack(BROKEN))
    first = _get_value(shop)
    assert shop.settle() is DeployState.ROLLED_BACK

    shop.deploy(_build_stack())

    assert _get_value(shop) == first


def test_stack_with_invalid_settings_is_refused(shop: Shop) -> None:
    with pytest.raises(StackRefused, match=r"secret shop_key: label skep\.generate\.length"):
        shop.start(_build_stack(length="8"))


@pytest.mark.parametrize(
    "label", ["skep.keep-versions", "skep.expires", "skep.generate", "skep.vault.path"]
)
async def test_invalid_label_that_an_older_release_has_stored_blocks_no_change(label: str) -> None:
    stored = Secret(id="id1", spec=SecretSpec(Name="key", Data=b"one", Labels={label: "?"}))
    async with service_cluster() as cluster:
        env = cluster.cluster.env
        await cluster.store.update(lambda tx: tx.secrets.create(stored))

        async def set_labels(labels: dict[str, str]) -> None:
            current = cluster.store.view().secrets.find(name="key")
            new = SecretSpec(Name="key", Labels=labels)
            await update_secret_or_config(
                env, SECRET, "key", current.meta.version_index, new, SYSTEM
            )

        assert (await rotate_secret_or_config(env, SECRET, "key", b"two", SYSTEM)).Version == 2
        await set_labels({label: "?", "team": "shop"})
        with pytest.raises(InvalidSpec, match=label):
            await set_labels({label: "??"})


async def test_label_of_an_older_version_is_refused_on_a_secret_with_another_name() -> None:
    """A client that copies the labels would otherwise add a version to the other secret."""
    copy = SecretSpec(Name="other", Data=b"one", Labels={"skep.version-of": "key"})
    async with service_cluster() as cluster:
        with pytest.raises(InvalidSpec, match="marks the older versions"):
            await create_object(cluster.cluster.env, SECRET, copy)
