"""Removal of older versions by their policy."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.secrets.core.versions import split_surplus
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.secrets.retention_loop import REMOVAL_GRACE_S
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.remove import remove_service
from manager.state.core.tables import SECRETS
from manager.state.core.transaction import Transaction
from skep.api.access.principal import SYSTEM
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.secrets.harness import (
    numbers,
    roll_back_secret,
    rotate,
    start,
    store_unnumbered_versions,
    wait_for_tasks,
)


async def create(cluster: ServiceCluster, count: int, labels: dict[str, str]) -> None:
    await create_object(
        cluster.cluster.env, SECRET, SecretSpec(Name="key", Data=b"1", Labels=labels)
    )
    for number in range(2, count + 1):
        await rotate(cluster, b"%d" % number)


async def label_swarm(cluster: ServiceCluster, count: str) -> None:
    def change(tx: Transaction) -> None:
        [swarm] = tx.clusters
        tx.clusters.update(
            replace(swarm, spec=replace(swarm.spec, Labels={"skep.keep-versions": count}))
        )

    await cluster.store.update(change)


def list_removable(cluster: ServiceCluster) -> list[bytes]:
    return [version.spec.Data for version in split_surplus(cluster.store.view(), SECRETS, "key")[0]]


@pytest.mark.parametrize(
    ("swarm", "secret", "oldest"), [("", "", 4), ("2", "", 12), ("2", "3", 11), ("2", "all", 1)]
)
async def test_label_of_the_secret_precedes_the_swarm_and_the_default(
    swarm: str, secret: str, oldest: int
) -> None:
    async with service_cluster() as cluster:
        if swarm:
            await label_swarm(cluster, swarm)

        await create(cluster, 13, {"skep.keep-versions": secret} if secret else {})

        await cluster.settle(lambda: numbers(cluster) == [*range(oldest, 14)])
        assert list_removable(cluster) == []


async def test_versions_of_release_0_2_stay_until_a_label_says_otherwise() -> None:
    async with service_cluster() as cluster:
        await store_unnumbered_versions(cluster, 70)
        for number in range(71, 83):
            await rotate(cluster, b"%d" % number)
        await cluster.settle(lambda: numbers(cluster) == [*range(1, 71), *range(73, 83)])

        await label_swarm(cluster, "2")

        await cluster.settle(lambda: numbers(cluster) == [81, 82])


async def test_version_stays_while_a_revision_or_the_previous_spec_needs_it() -> None:
    async with service_cluster() as cluster:
        await label_swarm(cluster, "1")
        service_id = await start(cluster)
        for number in range(2, 13):
            await rotate(cluster, b"%d" % number)
            await wait_for_tasks(cluster, service_id, {("a", b"%d" % number): 1})
        await cluster.settle(lambda: list_removable(cluster) == [])
        # Each rotation interrupted an update, so the previous spec still has version 1.
        assert numbers(cluster) == [1, *range(3, 13)]

        await remove_service(cluster.cluster.env, service_id)

        await cluster.settle(lambda: numbers(cluster) == [12])


async def test_version_stays_while_the_task_of_a_removed_service_stops() -> None:
    async with service_cluster() as cluster:
        await label_swarm(cluster, "1")
        service_id = await start(cluster)
        for agent in cluster.agents.values():
            agent.holds_stops = True
        await remove_service(cluster.cluster.env, service_id)
        await rotate(cluster, b"two")
        assert (numbers(cluster), list_removable(cluster)) == ([1, 2], [])

        for agent in cluster.agents.values():
            agent.holds_stops = False
            await agent.work()

        await cluster.settle(lambda: numbers(cluster) == [2])


async def test_delay_counts_from_the_last_use_and_not_from_an_earlier_change() -> None:
    async with service_cluster() as cluster:
        await label_swarm(cluster, "1")
        service_id = await start(cluster)
        await rotate(cluster, b"two")
        await wait_for_tasks(cluster, service_id, {("a", b"two"): 1})
        removal_s = cluster.clock.now_s() + REMOVAL_GRACE_S / 2
        await cluster.settle(lambda: cluster.clock.now_s() >= removal_s)

        await remove_service(cluster.cluster.env, service_id)

        await cluster.settle(lambda: numbers(cluster) == [2])
        assert cluster.clock.now_s() >= removal_s + REMOVAL_GRACE_S


async def test_new_leader_finishes_the_removal() -> None:
    async with service_cluster() as cluster:
        await cluster.depose()
        await create(cluster, 3, {"skep.keep-versions": "1"})

        cluster.lead()

        await cluster.settle(lambda: numbers(cluster) == [3])


async def test_copy_of_an_older_version_does_not_displace_the_current_one() -> None:
    async with service_cluster() as cluster:
        await label_swarm(cluster, "1")
        await create(cluster, 1, {})

        copy = SecretSpec(Name="key.copy", Data=b"0", Labels={"skep.version-of": "key"})
        await create_object(cluster.cluster.env, SECRET, copy)

        assert list_removable(cluster) == []
        assert cluster.store.view().secrets.find(name="key") is not None


async def test_rolled_back_value_of_a_source_stays_until_the_next_version() -> None:
    async with service_cluster() as cluster:
        env = cluster.cluster.env
        await create_object(env, SECRET, SecretSpec(Name="key", Driver=Driver(Name="generate")))
        await rotate_secret_or_config(env, SECRET, "key", None, SYSTEM)
        await roll_back_secret(cluster)
        await label_swarm(cluster, "1")
        assert (numbers(cluster), list_removable(cluster)) == ([1, 2, 3], [])

        await rotate_secret_or_config(env, SECRET, "key", None, SYSTEM)

        await cluster.settle(lambda: numbers(cluster) == [4])
