"""Start rollouts of HTTP services, and report their requests."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from msgspec.structs import replace

from skep.api.types.services import ServiceSpec
from tests.fakes.gateway_traffic import GOOD, FakeGateway, Version
from tests.fakes.service_cluster import ServiceCluster
from tests.unit.manager.rollouts.harness import images, rollout_spec

STEPS = {"strategy": "canary", "steps": "25:5s,100", "bake": "5s"}


def http_spec(image: str, **labels: str) -> ServiceSpec:
    spec = rollout_spec(image, **{**STEPS, **labels})
    return replace(spec, Labels={**spec.Labels, "skep.http.port": "80"})


async def start_http_rollout(cluster: ServiceCluster, **labels: str) -> str:
    service_id = await cluster.create(http_spec("old", **labels))
    await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})
    await cluster.change(service_id, http_spec("new", **labels))
    return service_id


@asynccontextmanager
async def traffic(
    cluster: ServiceCluster, canary: Version = GOOD, gateway: FakeGateway | None = None
) -> AsyncIterator[None]:
    """Send requests to all rollouts, and report them, while the block runs."""
    counting = gateway or FakeGateway()

    async def send() -> None:
        while True:
            await asyncio.sleep(0.001)
            for active in cluster.store.view().rollouts:
                if not active.is_finished:
                    counting.serve(active, 20, canary)
            cluster.reports.add("w1", counting.report())

    sending = asyncio.ensure_future(send())
    try:
        yield
    finally:
        sending.cancel()
        await asyncio.wait({sending})
