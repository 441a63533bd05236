"""Report the connections of a rollout's tasks."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from skep.api.types.deploys.connections import ConnectionCount as Count
from tests.fakes.service_cluster import ServiceCluster

STEPS = {"strategy": "canary", "steps": "25:20s,100", "bake": "20s", "interval": "1s"}


@asynccontextmanager
async def traffic(cluster: ServiceCluster, *, refused_by: str = "") -> AsyncIterator[None]:
    """Report connections to all tasks during the block; the tasks of one image refuse them."""

    async def connect() -> None:
        counts: dict[tuple[str, int], Count] = {}
        while True:
            await asyncio.sleep(0.001)
            for service_id in cluster.sessions.connections.services:
                for task in cluster.running(service_id):
                    count = counts.get((task.id, 80), Count())
                    refuses = task.spec.ContainerSpec.Image == refused_by
                    after = Count(count.begun + 5, count.refused + 5 * refuses)
                    counts[task.id, 80] = after
            cluster.sessions.connections.record("w1", dict(counts))

    connecting = asyncio.ensure_future(connect())
    try:
        yield
    finally:
        connecting.cancel()
        await asyncio.wait({connecting})
