"""Rollbacks of a secret: an older version becomes current under a new number."""

from __future__ import annotations

import pytest

from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.secrets.rotate import rotate_secret_or_config
from skep.api.access.principal import SYSTEM
from skep.api.errors import Conflict, NotFound
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import UpdateConfig
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.orchestrator.core.world import replicas
from tests.unit.manager.secrets.harness import (
    CANARY,
    fail_tasks_with,
    numbers,
    roll_back_secret,
    rotate,
    start,
    wait_for_pause,
    wait_for_tasks,
)


async def test_bad_value_stops_after_the_first_batch_and_the_rollback_spares_the_others() -> None:
    async with service_cluster() as cluster:
        service_id = await start(
            cluster, Mode=replicas(3), UpdateConfig=UpdateConfig(Parallelism=1)
        )
        await wait_for_tasks(cluster, service_id, {("a", b"one"): 3})
        fail_tasks_with(cluster, b"bad")
        await rotate(cluster, b"bad")
        await cluster.settle(
            lambda: getattr(cluster.service(service_id).update_status, "State", "") == "paused"
        )
        spared = {task.id for task in cluster.running(service_id)}

        response = await roll_back_secret(cluster)

        await wait_for_tasks(cluster, service_id, {("a", b"one"): 3})
        assert (response.Version, response.RestoredVersion, response.Services) == (3, 1, ["web"])
        assert len(spared) == 2
        assert spared < {task.id for task in cluster.running(service_id)}


async def test_rollback_ends_the_canary_of_a_rotation() -> None:
    async with service_cluster() as cluster:
        service_id = await start(cluster, Labels=CANARY)
        stable = cluster.running(service_id)
        await rotate(cluster, b"two")
        await wait_for_pause(cluster, service_id)

        await roll_back_secret(cluster)

        await cluster.settle(lambda: cluster.running(service_id) == stable)
        assert cluster.store.view().rollouts.require(service_id).is_finished


async def test_every_number_stays_a_target_and_the_labels_stay() -> None:
    async with service_cluster() as cluster:
        env = cluster.cluster.env
        await create_object(env, SECRET, SecretSpec(Name="key", Data=b"1"))
        await rotate(cluster, b"2")
        await rotate_secret_or_config(env, SECRET, "key", b"3", SYSTEM, {"a": "b"})
        values = []

        for number in (1, 0, 1, 1):
            await roll_back_secret(cluster, number)
            values.append(cluster.store.view().secrets.find(name="key").spec.Data)

        assert values == [b"1", b"3", b"1", b"1"]
        assert numbers(cluster) == [1, 2, 3, 4, 5, 6]
        assert cluster.store.view().secrets.find(name="key").spec.Labels == {"a": "b"}


async def test_missing_target_is_refused() -> None:
    async with service_cluster() as cluster:
        await start(cluster)

        with pytest.raises(Conflict, match="secret key has no older version"):
            await roll_back_secret(cluster)
        with pytest.raises(NotFound, match="no version 7: its newest versions are 1"):
            await roll_back_secret(cluster, 7)
