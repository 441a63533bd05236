"""The counts of all requests, by service and task."""

from __future__ import annotations

import asyncio
import os
import signal

import pytest
from aiohttp import ClientError

from engine.gateway.core.haproxy.slots import INITIAL_POOL_SIZE
from skep.api.types.networking.gateway import HostRule, RequestCount, Split
from tests.integration.node.gateway.harness import GATEWAY, raw_request, steady_load
from tests.integration.node.gateway.observations import Totals
from tests.support.waiting import until


async def test_each_request_is_reported_once_with_its_task_status_and_latency(harness):
    await harness.serve("a", "b")
    for status in (200, 302, 403, 404, 422, 500):
        await harness.count_responses(2, f"/status/{status}")

    rows = await harness.proxy.take_traffic()

    assert [(row.service_id, row.task_id) for row in rows] == [("web", "a"), ("web", "b")]
    for row in rows:
        count = row.count
        assert (count.requests, count.errors, sum(count.latencies)) == (6, 1, 6)
        assert count.statuses == (1, 1, 1, 1, 1, 1)
    assert await harness.proxy.take_traffic() == ()


@pytest.mark.parametrize(
    "settings", [{}, {"is_counted": True}, {"split": Split(period="p", share=0)}]
)
async def test_own_answers_and_dropped_and_abandoned_requests_are_counted(harness, settings):
    await harness.serve("a", hosts=(HostRule(name="web.test", path="/api"),), **settings)
    await harness.serve(service="empty", **settings)
    totals = Totals(harness)

    assert await harness.get("/drop") == "502"
    assert await harness.get() == "a"
    with pytest.raises(ClientError):
        await harness.get("/drop")
    assert await harness.get(key="empty") == "503"
    assert (await raw_request("web.test", "/api/../x"))[0] == 400
    assert (await raw_request("unknown.test"))[0] == 404
    _, writer = await asyncio.open_connection(GATEWAY, harness.proxy.get_route_port("web"))
    writer.write(b"GET /hold HTTP/1.1\r\nHost: web\r\n\r\n")
    await until(lambda: harness.held)
    await totals.wait_for({("web", "a"): (2, 1), ("web", ""): (2, 1), ("empty", ""): (1, 1)})
    writer.close()

    async def has_left():
        await totals.take()
        return totals["web", ""].abandoned

    await until(has_left)
    assert totals["web", ""] == RequestCount(2, 1, (), 1, (0, 0, 0, 0, 1, 1))


async def test_counts_are_exact_while_rollouts_come_and_go_and_no_row_remains(harness):
    await harness.serve("a")
    totals = Totals(harness)

    async with steady_load(harness) as responses:
        for number, (old, new) in enumerate([("a", "b"), ("b", "c"), ("c", "new")]):
            split = Split(period=f"p{number}", share=50, canaries=(new,))
            await harness.serve(old, new, split=split)
            await until(lambda new=new: responses[new] > 10)
            await totals.take()
            await harness.serve(new)
    await totals.wait_for({("web", task): (count, 0) for task, count in responses.items()})

    await harness.proxy.apply({"web": None})
    harness.clock.skipped_s += 61
    assert await harness.proxy.take_traffic() == ()
    tables = await harness.api.run(
        [f"show table {name}" for name in ("started", "traffic", "requests", "answers")]
    )
    assert [table for table in tables if "key=" in table] == []


async def test_no_request_counts_twice_after_a_reload_or_a_restart(harness):
    await harness.serve("a")
    totals = Totals(harness)
    await harness.count_responses(3)
    assert await totals.take() == {("web", "a"): (3, 0)}

    await harness.restart_daemon()
    await harness.count_responses(2)
    routes = {f"s{n}": harness.route(service=f"s{n}") for n in range(INITIAL_POOL_SIZE)}
    await harness.proxy.apply(routes)
    await harness.count_responses(4)
    assert await totals.take() == {("web", "a"): (9, 0)}

    async def has_one_worker():
        return len(await harness.api.list_worker_pids()) == 1

    await until(has_one_worker)
    (worker,) = await harness.api.list_worker_pids()
    os.kill(worker, signal.SIGKILL)

    async def is_served():
        try:
            return await harness.get() == "a"
        except ClientError:
            return False

    await until(is_served)
    await totals.wait_for({("web", "a"): (10, 0)})
