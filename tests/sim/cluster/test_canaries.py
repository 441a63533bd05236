"""A canary's steps, as the machines' load balancers see them."""

import asyncio

import pytest

from tests.sim.cluster.harness import simulated
from tests.sim.cluster.services import update

WEB = {
    "Name": "web",
    "Labels": {"skep.rollout.strategy": "canary", "skep.rollout.steps": "25:pause,100"},
    "TaskTemplate": {"ContainerSpec": {"Image": "app:1"}},
    "EndpointSpec": {"Ports": [{"PublishedPort": 8080, "TargetPort": 80}]},
}


async def start_canary(cluster, delay_s, field, value):
    """Update beside a slow worker, until a field of the rollout has a value; return the worker."""
    worker = cluster.machines[-1]
    await cluster.update_node(worker, Availability="pause")
    await cluster.request("POST", "/services/create", WEB)
    await asyncio.sleep(5)
    worker.plane.delay_s = delay_s
    await update(cluster, "web", "app:2")
    for _ in range(150):
        if (await cluster.request("GET", "/services/web/rollout"))[field] == value:
            return worker
        await asyncio.sleep(0.2)
    pytest.fail(f"{field} did not become {value}")


@pytest.mark.parametrize(("delay_s", "targets"), [(2, 2), (3600, 1)], ids=["slow", "hung"])
@simulated(managers=1, workers=1)
async def test_canary_pauses_once_a_node_routes_to_it_or_is_given_up(cluster, delay_s, targets):
    worker = await start_canary(cluster, delay_s, "State", "paused")

    assert len(worker.plane.list_targets(8080)) == targets


@simulated(managers=1, workers=1)
async def test_canary_can_be_promoted_as_soon_as_it_has_its_share(cluster):
    await start_canary(cluster, 2, "Share", 25)

    assert (await cluster.request("POST", "/services/web/rollout/promote"))["Step"] == 2
