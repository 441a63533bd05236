"""Secrets that labels name: required, protected from removal, and checked on rotation."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.secrets.kinds import SECRET
from manager.secrets.operations import remove_object
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.create import create_service
from manager.services.remove import remove_service
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import InvalidSpec, UsedByServices
from skep.api.types.services import ServiceSpec
from tests.fakes.small_cluster import small_cluster
from tests.unit.manager.rollouts.harness import rollout_spec
from tests.unit.manager.secrets.core.samples import add_secret

LABELS = {"strategy": "canary", "webhook": "http://hook", "webhook.secret": "token"}


def in_stack(spec: ServiceSpec) -> ServiceSpec:
    return replace(spec, Labels={**spec.Labels, "com.docker.stack.namespace": "shop"})


async def test_missing_and_unusable_secrets_are_refused_by_name() -> None:
    async with small_cluster() as cluster:
        with pytest.raises(InvalidSpec, match=r"webhook\.secret: secret not found: token"):
            await create_service(cluster.env, rollout_spec("a", **LABELS))

        await add_secret(cluster, "token", b"three plain words")

        with pytest.raises(InvalidSpec, match=r"webhook\.secret: cannot use secret token: line 1"):
            await create_service(cluster.env, rollout_spec("a", **LABELS))


async def test_secret_of_the_stack_is_preferred_and_stays_until_its_service_is_removed() -> None:
    async with small_cluster() as cluster:
        await add_secret(cluster, "token", b"one")
        await add_secret(cluster, "shop_token", b"two")
        await create_service(cluster.env, in_stack(rollout_spec("a", **LABELS)))

        await remove_object(cluster.env, SECRET, "token")
        with pytest.raises(UsedByServices, match="service: web"):
            await remove_object(cluster.env, SECRET, "shop_token")

        await remove_service(cluster.env, "web")
        await remove_object(cluster.env, SECRET, "shop_token")


async def test_rotation_names_the_service_and_refuses_unusable_content() -> None:
    async with small_cluster() as cluster:
        await add_secret(cluster, "token", b"one")
        await create_service(cluster.env, rollout_spec("a", **LABELS))

        rotated = await rotate_secret_or_config(cluster.env, SECRET, "token", b"two", SYSTEM)
        with pytest.raises(InvalidSpec, match=r"webhook\.secret of web: cannot use secret token"):
            await rotate_secret_or_config(
                cluster.env, SECRET, "token", b"three plain words", SYSTEM
            )

        assert rotated.Services == ["web"]
        assert cluster.store.view().secrets.find(name="token").spec.Data == b"two"
