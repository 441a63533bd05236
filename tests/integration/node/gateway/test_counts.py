"""Request counters during a rollout."""

from __future__ import annotations

import asyncio
import socket
import struct

import pytest
from aiohttp import ClientError

from skep.api.types.networking.gateway import Side, Split
from tests.integration.node.gateway.harness import GATEWAY, GatewayHarness
from tests.support.waiting import until


def canary(share: int, task: str = "new") -> Split:
    return Split(period=f"p{share}", share=share, canaries=(task,))


async def totals(harness: GatewayHarness) -> dict[tuple[str, Side], tuple[int, int, int]]:
    """Return the numbers of requests, errors and latency samples, by period and side."""
    counts = await harness.counts()
    return {key[:2]: (n.requests, n.errors, sum(n.latencies)) for key, n in counts.items()}


async def test_counts_are_kept_by_period_and_side_until_the_rollout_ends(
    harness: GatewayHarness,
) -> None:
    await harness.serve("a")
    await harness.get()
    assert await harness.counts() == {}

    for share in (0, 100):
        await harness.serve("a", "new", split=canary(share))
        for status in (200, 404, 500, 501):
            await harness.get(f"/status/{status}")
    assert await totals(harness) == {
        ("p0", Side.STABLE): (4, 2, 4),
        ("p100", Side.CANARY): (4, 2, 4),
    }

    await harness.serve("a")
    await harness.serve("a", "new", split=canary(100))
    assert await harness.counts() == {}


async def test_dropped_requests_are_errors_on_new_and_reused_connections(
    harness: GatewayHarness,
) -> None:
    await harness.serve("a", "new", split=canary(100))

    assert await harness.get("/drop") == "502"
    await harness.get()
    with pytest.raises(ClientError):
        await harness.get("/drop")

    async with harness.client.get(harness.url("/events")):
        await harness.wait_until_idle(streams=1)
        assert await totals(harness) == {("p100", Side.CANARY): (4, 2, 2)}


async def test_refused_connection_is_an_error_of_its_side(harness: GatewayHarness) -> None:
    await harness.serve("a", "dead", split=canary(100, "dead"))

    assert await harness.get() == "503"
    assert await totals(harness) == {("p100", Side.CANARY): (1, 1, 0)}


async def test_requests_in_progress_and_client_aborts_are_not_errors(
    harness: GatewayHarness,
) -> None:
    await harness.serve("a", "new", split=canary(100))
    reader, writer = await asyncio.open_connection(GATEWAY, harness.proxy.get_route_port("web"))
    writer.write(b"GET / HTTP/1.1\r\nHost: web\r\n\r\n")
    await reader.readuntil(b"new")
    writer.write(b"GET /hold HTTP/1.1\r\nHost: web\r\n\r\n")
    await until(lambda: harness.held)
    assert await totals(harness) == {("p100", Side.CANARY): (1, 0, 1)}

    reset = struct.pack("ii", 1, 0)
    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, reset)
    writer.transport.abort()
    await harness.wait_until_idle()

    assert await totals(harness) == {("p100", Side.CANARY): (1, 0, 1)}
    assert [count.abandoned for count in (await harness.counts()).values()] == [1]


async def test_client_abort_counts_as_abandoned_but_a_closed_stream_does_not(
    harness: GatewayHarness,
) -> None:
    await harness.serve("a", "new", split=canary(100))
    async with harness.client.get(harness.url("/events")):
        await harness.wait_until_idle(streams=1)
    _, writer = await asyncio.open_connection(GATEWAY, harness.proxy.get_route_port("web"))
    writer.write(b"GET /hold HTTP/1.1\r\nHost: web\r\n\r\n")
    await until(lambda: harness.held)

    writer.close()
    await harness.wait_until_idle()

    (count,) = (await harness.counts()).values()
    assert (count.requests, count.errors, count.abandoned) == (1, 0, 1)
