"""Requests to tasks whose node has fallen silent."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncIterator

import pytest
from structlog.testing import capture_logs

from engine.gateway.core.haproxy import dead_peers
from engine.gateway.haproxy.dead_connections import watch_without_daemon
from skep.api.types.networking.gateway import HostRule
from skep.process.tasks import cancel
from tests.integration.node.gateway.harness import (
    GatewayHarness,
    new_client,
    raw_request,
    steady_load,
)
from tests.support.waiting import until


async def send(harness: GatewayHarness, method: str, path: str, body: bytes | None = None) -> str:
    """Return the task that answers a request on a new connection, or else the status."""
    async with new_client() as client, client.request(method, harness.url(path), data=body) as got:
        return await got.text() if got.status == 200 else str(got.status)


async def hold_at_a(
    harness: GatewayHarness, method: str, body: bytes | None = None
) -> asyncio.Task[str]:
    """Send requests until one waits at the task `a`; return that one."""
    while True:
        held = harness.held
        request = asyncio.create_task(send(harness, method, "/hold", body))
        await until(lambda held=held: harness.held > held)
        if [task for task, _, path in harness.received if path == "/hold"][-1] == "a":
            return request
        request.cancel()


async def test_no_repeatable_request_fails_without_a_daemon_and_no_other_is_repeated(
    harness: GatewayHarness,
) -> None:
    await harness.serve("a", "b", repeats_requests=True)
    await harness.proxy.detach()
    repeatable = [
        await hold_at_a(harness, method, body)
        for method, body in (("GET", None), ("DELETE", None), ("PUT", b"x" * 10_000))
    ]
    others = [
        await hold_at_a(harness, "POST", b"x"),
        await hold_at_a(harness, "PUT", b"x" * 20_000),
    ]
    held = harness.held

    standby = asyncio.create_task(
        watch_without_daemon(harness.directory, harness.namespace, harness.clock)
    )
    async with steady_load(harness) as answers:
        await until(lambda: answers["a"] > 20)
        harness.cut_off("a")
        await until(lambda: harness.held >= held + len(repeatable))
        harness.release.set()
        assert await asyncio.gather(*repeatable) == ["b", "b", "b"]
    await cancel(standby)
    harness.reconnect("a")

    assert answers.keys() == {"a", "b"}
    assert (await asyncio.gather(*others), harness.held) == (["a", "a"], held + len(repeatable))


async def test_silent_task_leaves_the_rotation_although_clients_give_up_early(
    harness: GatewayHarness,
) -> None:
    async def is_out() -> bool:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(1.8):  # less than other requests wait for a connection
                await send(harness, "GET", "/")
        (response,) = await harness.api.run(["show stat"])
        rows = (line.split(",") for line in response.splitlines())
        return any(row[1].startswith("a:") and row[17].startswith("DOWN") for row in rows)

    await harness.serve("a", "b", repeats_requests=True)
    harness.cut_off("a")

    await until(is_out)

    assert await harness.count_responses(10) == Counter(b=10)
    harness.reconnect("a")
    await until(lambda: answers_from(harness, "a"))


async def answers_from(harness: GatewayHarness, task: str) -> bool:
    return await harness.get() == task


async def test_removal_of_a_silent_task_moves_its_requests_but_spares_a_slow_one(
    harness: GatewayHarness,
) -> None:
    await harness.serve("a", "c", repeats_requests=True)
    slow = [asyncio.create_task(send(harness, "GET", "/hold")) for _ in range(2)]
    await until(lambda: harness.held == 2)
    post = await hold_at_a(harness, "POST")
    held = harness.held

    with capture_logs() as events:
        harness.cut_off("a")
        await harness.serve("b", repeats_requests=True)
        await until(lambda: harness.held > held)
    assert await harness.proxy.list_draining_tasks() == {"a", "c"}
    harness.reconnect("a")
    harness.release.set()

    assert "gateway.connections_aborted" in [event["event"] for event in events]
    assert (sorted(await asyncio.gather(*slow)), await post) == (["b", "c"], "a")


async def test_request_that_is_not_repeatable_does_not_drain_for_ever(
    harness: GatewayHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dead_peers, "_MAX_RETRANSMITS", 2)
    await harness.serve("a")
    finish = asyncio.Event()

    async def body() -> AsyncIterator[bytes]:
        yield b"first"
        await finish.wait()
        yield b"last"

    async def upload() -> int:
        async with harness.client.post(harness.url("/upload"), data=body()) as response:
            return response.status

    request = asyncio.create_task(upload())
    await until(lambda: ("a", "POST", "/upload") in harness.received)
    harness.cut_off("a")
    finish.set()
    await harness.serve("b")

    await harness.wait_until_drained()
    assert await request == 502
    assert ("b", "POST", "/upload") not in harness.received


@pytest.mark.parametrize(("repeats", "count"), [(False, 1), (True, 2)])
async def test_request_that_crashes_its_tasks_reaches_at_most_two(
    harness: GatewayHarness, repeats: bool, count: int
) -> None:
    await harness.serve("a", "b", "c", repeats_requests=repeats)

    assert await send(harness, "GET", "/drop") == "502"

    tasks = [task for task, _, path in harness.received if path == "/drop"]
    assert (len(tasks), len(set(tasks))) == (count, count)


async def test_request_that_may_become_a_stream_is_not_repeated(harness: GatewayHarness) -> None:
    await harness.serve("a", "b", repeats_requests=True, hosts=(HostRule(name="shop.test"),))
    cases = (
        ("Accept: text/event-stream",),
        ("Expect: nothing",),
        ("Upgrade: chat", "Connection: upgrade"),
        ("Transfer-Encoding: chunked", "", "0"),
    )

    for lines in cases:
        harness.received.clear()
        assert (await raw_request("shop.test", "/drop", *lines))[0] == 502
        assert [path for _, _, path in harness.received].count("/drop") == 1, lines
