"""Signing keys are published before they sign, and until their tokens have expired."""

from __future__ import annotations

from collections.abc import AsyncIterator
from itertools import count

import pytest

from manager.identity import keys, loop
from manager.identity.core.documents import build_discovery_document, describe_keys
from manager.identity.core.keyring import check_signing_keys
from manager.state.objects.signing_key import SigningKey
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import Conflict, NotFound
from skep.api.labels.check import check_labels
from skep.api.labels.row import LabelScope
from skep.process.times import DAY_NS
from tests.fakes.clock import FakeClock
from tests.fakes.small_cluster import SmallCluster, small_cluster


@pytest.fixture
async def cluster(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[SmallCluster]:
    numbers = count(1)

    async def generate_key() -> SigningKey:
        return SigningKey(id=f"k{next(numbers)}", private_pem="private")

    monkeypatch.setattr(keys, "generate_key", generate_key)
    monkeypatch.setattr(loop, "generate_key", generate_key)
    async with small_cluster() as cluster:
        yield cluster


async def pass_days(cluster: SmallCluster, days: float, hold_reason: str = "") -> list[str]:
    """Advance the time, let a new leader reconcile, and return the keys with their states."""

    async def check_key(_: SigningKey) -> str:
        return hold_reason

    cluster.now_ns += int(days * DAY_NS)
    await loop.SigningKeyLoop(cluster.store, FakeClock(), check_key).reconcile()
    return [f"{key.ID} {key.State}" for key in describe_keys(cluster.store.view())]


async def test_first_key_is_created_once_someone_may_fetch_it(cluster: SmallCluster) -> None:
    assert await pass_days(cluster, 100) == []

    await cluster.set_labels({"skep.vault.address": "http://vault"})

    assert await pass_days(cluster, 0) == ["k1 active"]


async def test_keys_rotate_every_thirty_days(cluster: SmallCluster) -> None:
    await keys.list_keys(cluster.store)

    assert await pass_days(cluster, 28.9) == ["k1 active"]
    assert await pass_days(cluster, 0.1) == ["k2 pending", "k1 active"]
    assert await pass_days(cluster, 0.9) == ["k2 pending", "k1 active"]
    assert await pass_days(cluster, 0.1) == ["k2 active", "k1 retired"]
    assert cluster.store.view().signing_keys.require("k1").private_pem == ""
    assert await pass_days(cluster, 1) == ["k2 active", "k1 retired"]
    assert await pass_days(cluster, 0.01) == ["k2 active"]


async def test_late_key_still_gets_a_day_of_notice(cluster: SmallCluster) -> None:
    await keys.list_keys(cluster.store)

    assert await pass_days(cluster, 90) == ["k2 pending", "k1 active"]
    assert await pass_days(cluster, 0.5) == ["k2 pending", "k1 active"]


async def test_schedule_can_be_turned_off(cluster: SmallCluster) -> None:
    await cluster.set_labels({"skep.identity.key-rotation": "off"})
    (key,) = await keys.list_keys(cluster.store)

    assert (key.Until, await pass_days(cluster, 1000)) == ("", ["k1 active"])


async def test_key_that_vault_rejects_waits_with_a_warning(cluster: SmallCluster) -> None:
    await keys.list_keys(cluster.store)
    await keys.rotate_key(cluster.store, activate_now=False, revoke_others=False)

    assert await pass_days(cluster, 2, "Vault does not trust it") == ["k2 pending", "k1 active"]
    version = cluster.store.view().version
    await pass_days(cluster, 1, "Vault does not trust it")

    (finding,) = check_signing_keys(cluster.store.view())
    assert "Vault does not trust it" in finding.Message
    assert cluster.store.view().version == version
    assert await pass_days(cluster, 0) == ["k2 active", "k1 retired"]
    assert list(check_signing_keys(cluster.store.view())) == []


async def test_rotate_now_takes_the_published_key(cluster: SmallCluster) -> None:
    await keys.list_keys(cluster.store)
    for activate_now in (False, False, True):
        await keys.rotate_key(cluster.store, activate_now=activate_now, revoke_others=False)

    assert await pass_days(cluster, 0) == ["k2 active", "k1 retired"]


async def test_number_of_keys_is_limited_and_revoke_leaves_one(cluster: SmallCluster) -> None:
    for _ in range(10):
        await keys.rotate_key(cluster.store, activate_now=True, revoke_others=False)

    with pytest.raises(Conflict, match="10 keys"):
        await keys.rotate_key(cluster.store, activate_now=True, revoke_others=False)
    await keys.rotate_key(cluster.store, activate_now=False, revoke_others=True)

    assert await pass_days(cluster, 0) == ["k12 active"]


async def test_discovery_needs_an_issuer(cluster: SmallCluster) -> None:
    with pytest.raises(NotFound, match=r"skep\.identity\.issuer"):
        build_discovery_document(cluster.store.view())

    await cluster.set_labels({"skep.identity.issuer": "https://id.example.com/skep/"})

    document = build_discovery_document(cluster.store.view())
    assert document["jwks_uri"] == "https://id.example.com/skep/.well-known/jwks.json"


@pytest.mark.parametrize(
    "labels",
    [
        {"skep.identity.issuer": "example.com"},
        {"skep.identity.issuer": "https://a@example.com"},
        {"skep.identity.key-rotation": "1h"},
    ],
)
def test_invalid_label_is_refused_unless_it_is_stored(labels: dict[str, str]) -> None:
    check_labels(labels, LabelScope.SWARM, [labels])
    with pytest.raises(InvalidSpec, match="write"):
        check_labels(labels, LabelScope.SWARM)
