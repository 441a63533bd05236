"""Keys of encrypted networks rotate on schedule, and are deleted with the last such network."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from secrets import token_bytes

from manager.allocator.core.network_keys import get_keyring
from manager.allocator.network_keys import NetworkKeyLoop
from manager.networks.operations import add_network
from manager.state.objects.network import Network
from skep.api.types.cluster_networks import NetworkSpec
from skep.api.types.objects import Driver
from tests.fakes.service_cluster import ServiceCluster, service_cluster

HOUR_S = 3600.0


def clocks(cluster: ServiceCluster) -> list[int]:
    """Return the clocks of the cluster's keys."""
    return [key.clock for key in get_keyring(next(iter(cluster.store.view().clusters)))]


@asynccontextmanager
async def running_key_loop() -> AsyncIterator[tuple[ServiceCluster, NetworkKeyLoop]]:
    """Yield a cluster with an encrypted network, and the loop that runs there."""
    async with service_cluster(workers=0) as cluster:
        driver = Driver(Name="overlay", Options={"encrypted": ""})
        spec = NetworkSpec(Name="vault", DriverConfiguration=driver)
        await cluster.store.update(lambda tx: add_network(tx, Network(id="vault", spec=spec)))
        loop = NetworkKeyLoop(
            cluster.store, cluster.clock, cluster.now_ns, partial(token_bytes, 32)
        )
        task = asyncio.ensure_future(loop.run())
        try:
            await cluster.settle(lambda: clocks(cluster) == [3, 2, 1])
            yield cluster, loop
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)


async def test_one_key_rotates_every_twelve_hours() -> None:
    async with running_key_loop() as (cluster, _):
        cluster.advance(11 * HOUR_S)
        await asyncio.sleep(0)
        assert clocks(cluster) == [3, 2, 1]
        cluster.advance(HOUR_S)
        await cluster.settle(lambda: clocks(cluster) == [4, 3, 2])
        cluster.advance(12 * HOUR_S + 1)
        await cluster.settle(lambda: clocks(cluster) == [5, 4, 3])


async def test_early_renewal_is_rate_limited() -> None:
    """Many nodes may request it at the same time, and a compromised node may never stop."""
    async with running_key_loop() as (cluster, loop):
        cluster.advance(61)
        for _ in range(100):
            await loop.renew()
        assert clocks(cluster) == [4, 3, 2]
        cluster.advance(61)
        await loop.renew()
        assert clocks(cluster) == [5, 4, 3]


async def test_keys_are_deleted_with_the_last_encrypted_network() -> None:
    async with running_key_loop() as (cluster, _):
        await cluster.store.update(lambda tx: tx.networks.remove("vault"))
        await cluster.settle(lambda: clocks(cluster) == [])
