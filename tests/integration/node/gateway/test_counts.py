"""The counts of requests during a rollout."""

from __future__ import annotations

import asyncio
import socket
import struct

import pytest
from aiohttp import ClientError

from api.types.gateway import Side, Split
from tests.integration.node.gateway.harness import GATEWAY, Bed, until


def canary(share: int, task: str = "new") -> Split:
    return Split(period=f"p{share}", share=share, canaries=(task,))


async def totals(bed: Bed) -> dict[tuple[str, Side], tuple[int, int, int]]:
    """Return requests, errors and timed answers."""
    counts = await bed.counts()
    return {key[:2]: (n.requests, n.errors, sum(n.latencies)) for key, n in counts.items()}


async def test_counts_are_kept_by_period_and_side_until_the_rollout_ends(bed: Bed) -> None:
    await bed.serve("a")
    await bed.get()
    assert await bed.counts() == {}

    for share in (0, 100):
        await bed.serve("a", "new", split=canary(share))
        for status in (200, 404, 500, 501):
            await bed.get(f"/status/{status}")
    assert await totals(bed) == {("p0", Side.STABLE): (4, 2, 4), ("p100", Side.CANARY): (4, 2, 4)}

    await bed.serve("a")
    await bed.serve("a", "new", split=canary(100))
    assert await bed.counts() == {}


async def test_dropped_requests_are_errors_on_new_and_kept_connections(bed: Bed) -> None:
    await bed.serve("a", "new", split=canary(100))

    assert await bed.get("/drop") == "502"
    await bed.get()
    with pytest.raises(ClientError):
        await bed.get("/drop")

    async with bed.client.get(bed.url("/events")):
        await bed.until_idle(streams=1)
        assert await totals(bed) == {("p100", Side.CANARY): (4, 2, 2)}


async def test_refused_connection_is_an_error_of_its_side(bed: Bed) -> None:
    await bed.serve("a", "dead", split=canary(100, "dead"))

    assert await bed.get() == "503"
    assert await totals(bed) == {("p100", Side.CANARY): (1, 1, 0)}


async def test_requests_in_progress_and_client_aborts_are_not_errors(bed: Bed) -> None:
    await bed.serve("a", "new", split=canary(100))
    reader, writer = await asyncio.open_connection(GATEWAY, bed.proxy.port_of("web"))
    writer.write(b"GET / HTTP/1.1\r\nHost: web\r\n\r\n")
    await reader.readuntil(b"new")
    writer.write(b"GET /hold HTTP/1.1\r\nHost: web\r\n\r\n")
    await until(lambda: bed.held)
    assert await totals(bed) == {("p100", Side.CANARY): (1, 0, 1)}

    reset = struct.pack("ii", 1, 0)
    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, reset)
    writer.transport.abort()
    await bed.until_idle()

    assert await totals(bed) == {("p100", Side.CANARY): (1, 0, 1)}
    assert [count.abandoned for count in (await bed.counts()).values()] == [1]


async def test_request_whose_client_gives_up_is_abandoned_but_a_cut_stream_is_not(bed: Bed) -> None:
    await bed.serve("a", "new", split=canary(100))
    async with bed.client.get(bed.url("/events")):
        await bed.until_idle(streams=1)
    _, writer = await asyncio.open_connection(GATEWAY, bed.proxy.port_of("web"))
    writer.write(b"GET /hold HTTP/1.1\r\nHost: web\r\n\r\n")
    await until(lambda: bed.held)

    writer.close()
    await bed.until_idle()

    (count,) = (await bed.counts()).values()
    assert (count.requests, count.errors, count.abandoned) == (1, 0, 1)
