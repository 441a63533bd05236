"""A stopping task keeps running until all gateways have finished their requests to it."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace

from tests.unit.manager.dispatcher.overlay_harness import on_net, overlay_harness

PORT = {"skep.http.port": "80"}
NEVER = float("inf")


@asynccontextmanager
async def stopping_task(labels, replicas=0):
    """Yield a cluster, and a task that is scaled away and still runs."""
    async with overlay_harness() as harness:
        service_id = await harness.cluster.create(replace(on_net(1), Labels=labels))
        await harness.cluster.settle(lambda: harness.cluster.running(service_id))
        (task,) = harness.cluster.running(service_id)
        harness.cluster.agents[task.node_id].holds_stops = True
        await harness.cluster.change(service_id, replace(on_net(replicas), Labels=labels))
        await harness.cluster.settle(lambda: len(harness.cluster.running(service_id)) == replicas)
        yield harness, task.id


def confirm(harness, node_id, *draining):
    session_id = harness.cluster.agents[node_id].session_id
    harness.loop.confirm(node_id, session_id, harness.views[node_id].sequence, draining)


async def wait_for_drain(harness, task_id, *, for_s=NEVER, is_settled=True):
    """Return whether the task still drains, and the whole seconds that the call took."""
    started_s = harness.cluster.clock.now_s()
    query = harness.loop.drains.is_draining(task_id, started_s + for_s, is_settled=is_settled)
    result = asyncio.ensure_future(query)
    await harness.cluster.settle(result.done)
    return result.result(), int(harness.cluster.clock.now_s() - started_s)


async def test_task_drains_until_the_last_gateway_has_finished():
    async with stopping_task(PORT) as (harness, task_id):
        confirm(harness, "w1", task_id)
        confirm(harness, "w2", task_id)
        assert await wait_for_drain(harness, task_id, for_s=1) == (True, 1)

        confirm(harness, "w1")
        assert await wait_for_drain(harness, task_id, for_s=1) == (True, 1)

        confirm(harness, "w2", "another")
        assert await wait_for_drain(harness, task_id) == (False, 0)


async def test_drain_timeout_counts_from_the_first_call():
    async with stopping_task({**PORT, "skep.http.drain": "3.5s"}) as (harness, task_id):
        confirm(harness, "w1", task_id)

        assert await wait_for_drain(harness, task_id, for_s=2) == (True, 2)
        assert await wait_for_drain(harness, task_id) == (False, 1)


@pytest.mark.parametrize(("labels", "expected"), [(PORT, (True, 1)), ({}, (False, 0))])
async def test_only_an_http_task_waits_for_a_node_that_has_not_confirmed(labels, expected):
    async with stopping_task(labels) as (harness, task_id):
        assert await wait_for_drain(harness, task_id, for_s=1, is_settled=False) == expected


async def test_stop_delay_passes_also_without_requests():
    async with stopping_task({"skep.stop-delay": "2s"}) as (harness, task_id):
        assert await wait_for_drain(harness, task_id) == (False, 2)


async def test_task_that_its_node_stops_as_unhealthy_does_not_drain():
    async with stopping_task(PORT, replicas=1) as (harness, task_id):
        confirm(harness, "w1", task_id)

        assert await wait_for_drain(harness, task_id) == (False, 0)


@pytest.mark.parametrize(("replicas", "expected_s"), [(1, 0), (2, 2)])
async def test_stop_first_update_is_delayed_only_while_another_task_serves(replicas, expected_s):
    async with overlay_harness() as harness:
        spec = replace(on_net(replicas), Labels={"skep.stop-delay": "2s"})
        service_id = await harness.cluster.create(spec)
        await harness.cluster.settle(lambda: len(harness.cluster.running(service_id)) == replicas)
        before = {task.id for task in harness.cluster.running(service_id)}
        for agent in harness.cluster.agents.values():
            agent.holds_stops = True
        forced = replace(spec.TaskTemplate, ForceUpdate=1)
        await harness.cluster.change(service_id, replace(spec, TaskTemplate=forced))
        await harness.cluster.settle(lambda: len(harness.cluster.running(service_id)) < replicas)
        (task_id,) = before - {task.id for task in harness.cluster.running(service_id)}

        assert await wait_for_drain(harness, task_id) == (False, expected_s)
