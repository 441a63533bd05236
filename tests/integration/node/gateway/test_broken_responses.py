"""Responses that break off after their headers, in the counts of traffic and of rollouts."""

from __future__ import annotations

import asyncio
from contextlib import closing, suppress

import pytest
from aiohttp import ClientError

from engine.gateway.access_log.writer import AccessLogWriter
from engine.gateway.haproxy.proxy import HaProxy
from skep.api.types.networking.gateway import Side, Split, TaskProtocol
from tests.integration.node.gateway.harness import GATEWAY, TASK_PORT, raw_request
from tests.integration.node.gateway.observations import Totals, wait_for_entries
from tests.support.waiting import until

HALF = "Transfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n"
RESPONSES = {
    "short": "200 OK\r\nContent-Length: 9\r\n\r\nhalf",
    "chunked": f"200 OK\r\n{HALF}",
    "error": f"500 Error\r\n{HALF}",
    "events": f"200 OK\r\nContent-Type: text/event-stream\r\n{HALF}",
    "grpc": f"200 OK\r\nContent-Type: application/grpc\r\n{HALF}",
    "socket": "101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: chat\r\n\r\nhalf",
    "unsized": "200 OK\r\n\r\nhalf",
}
CANARY = Split(period="p", share=100, canaries=("raw",))


@pytest.fixture(autouse=True)
async def raw_task(harness):
    """Answer /KIND from `RESPONSES` and close; /KIND/hold waits for `release`."""

    async def answer(reader, writer):
        with closing(writer), suppress(asyncio.IncompleteReadError):
            _, kind, *hold = (await reader.readuntil(b"\r\n\r\n")).decode().split()[1].split("/")
            writer.write(f"HTTP/1.1 {RESPONSES[kind]}".encode())
            if hold:
                await harness.release.wait()

    async with await asyncio.start_server(answer, harness.address_of("raw"), TASK_PORT):
        yield
        harness.release.set()


async def serve(harness, *tasks, **settings):
    settings = {"protocol": TaskProtocol.HTTP1, "counts_broken_responses": True} | settings
    await harness.serve(*tasks or ["raw"], **settings)


async def get(harness, *paths):
    for path in paths:
        with suppress(ClientError):
            await harness.get(path)


async def start_download(harness, path, headers=""):
    reader, writer = await asyncio.open_connection(GATEWAY, harness.proxy.get_route_port("web"))
    writer.write(f"GET {path} HTTP/1.1\r\nHost: web\r\n{headers}\r\n".encode())
    await reader.readuntil(b"half")
    return writer


async def read_settled_totals(harness, requests):
    """Return the totals once the collector has passed the requests, and logged a later one."""
    await wait_for_entries(harness, requests)
    await raw_request("unknown.test")
    await wait_for_entries(harness, requests + 1)
    return await Totals(harness).take()


async def wait_for_canary(harness, requests, errors):
    async def has_arrived():
        count = (await harness.counts())["p", Side.CANARY, False]
        return (count.requests, count.errors) == (requests, errors)

    await until(has_arrived)


@pytest.mark.parametrize("settings", [{}, {"is_counted": True}, {"split": CANARY}])
async def test_broken_response_is_one_error_of_its_task(harness, settings):
    await serve(harness, **settings)

    await get(harness, "/short", "/chunked", "/error", "/unsized")

    assert await read_settled_totals(harness, 4) == {("web", "raw"): (4, 3)}


async def test_broken_responses_of_a_canary_add_up_across_a_restart_of_the_daemon(harness):
    await serve(harness, split=CANARY)
    await get(harness, "/short", "/unsized", "/chunked")
    await wait_for_canary(harness, 3, 2)

    await harness.restart_daemon()
    await get(harness, "/short")

    await wait_for_canary(harness, 4, 3)


async def test_broken_response_counts_while_the_log_is_off(harness):
    harness.create_proxy = lambda: HaProxy(
        harness.directory, harness.clock, AccessLogWriter(harness.log_directory, 0)
    )
    await harness.restart_daemon()
    await serve(harness)

    await get(harness, "/short")

    await Totals(harness).wait_for({("web", "raw"): (1, 1)})


async def test_end_of_a_stream_is_no_error(harness):
    await serve(harness)

    await get(harness, "/events", "/grpc")
    (await start_download(harness, "/socket", "Connection: upgrade\r\nUpgrade: chat\r\n")).close()

    assert await read_settled_totals(harness, 3) == {("web", "raw"): (3, 0)}


async def test_client_that_leaves_a_download_causes_no_error(harness):
    await serve(harness)

    (await start_download(harness, "/short/hold")).close()
    (await start_download(harness, "/chunked/hold")).transport.abort()

    assert await read_settled_totals(harness, 2) == {("web", "raw"): (2, 0)}


async def test_download_that_outlasts_its_stopping_task_is_no_error(harness):
    await serve(harness)

    with closing(await start_download(harness, "/short/hold")):
        await serve(harness, "a")
        harness.release.set()

        assert await read_settled_totals(harness, 1) == {("web", "raw"): (1, 0)}


async def test_broken_response_is_no_error_at_an_older_level(harness):
    await serve(harness, counts_broken_responses=False)

    await get(harness, "/short")

    assert await read_settled_totals(harness, 1) == {("web", "raw"): (1, 0)}
