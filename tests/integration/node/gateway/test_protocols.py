"""HTTP/2, gRPC, WebSockets, streams and large messages."""

from __future__ import annotations

import asyncio
import json
import sys
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path

import pytest
from aiohttp import ClientError
from h2 import events

from engine.gateway.core.haproxy.slots import RouteSlot
from engine.gateway.haproxy.probes import Prober
from skep.api.types.networking.gateway import (
    HostRule,
    RequestCount,
    RequestField,
    Side,
    Split,
    TaskProtocol,
)
from tests.integration.node.gateway.harness import GATEWAY, TASK_PORT, GatewayHarness
from tests.integration.node.gateway.http2 import Http2Client, serve_http2
from tests.integration.node.gateway.tls import new_certificate, without_verification
from tests.support.waiting import until

PEER = (sys.executable, Path(__file__).with_name("grpc_peer.py"))
PIPE = asyncio.subprocess.PIPE


@asynccontextmanager
async def http2_client(port: int) -> AsyncIterator[Http2Client]:
    tls = {}
    if port == 443:
        tls = {"ssl": without_verification(), "server_hostname": "shop.test"}
        tls["ssl"].set_alpn_protocols(["h2"])
    reader, writer = await asyncio.open_connection(GATEWAY, port, **tls)
    with closing(writer):
        yield Http2Client(reader, writer)


@pytest.fixture
async def grpc_task(harness: GatewayHarness) -> AsyncIterator[str]:
    address = f"{harness.address_of('rpc')}:{TASK_PORT}"
    server = await asyncio.create_subprocess_exec(*PEER, "serve", address, stdin=PIPE, stdout=PIPE)
    try:
        await server.stdout.readline()
        yield "rpc"
    finally:
        server.kill()
        await server.communicate()


async def grpc_calls(harness: GatewayHarness, requests: list[str]) -> list[str]:
    address = f"{GATEWAY}:{harness.proxy.get_route_port('web')}"
    client = await asyncio.create_subprocess_exec(*PEER, "call", address, *requests, stdout=PIPE)
    return (await client.communicate())[0].decode().split()


async def test_share_is_exact_on_http2_in_front_of_http1_tasks(harness: GatewayHarness) -> None:
    await harness.serve("a", "new", split=Split(period="p", share=50, canaries=("new",)))

    async with http2_client(harness.proxy.get_route_port("web")) as client:
        answers = Counter([await client.get() for _ in range(400)])

    assert answers["new"] == pytest.approx(200, abs=3)


async def test_cookie_in_a_separate_http2_header_selects_the_canary(
    harness: GatewayHarness,
) -> None:
    matches = (RequestField(name="try", value="1", is_cookie=True),)
    await harness.serve(
        "a", "new", split=Split(period="p", share=0, canaries=("new",), matches=matches)
    )

    async with http2_client(harness.proxy.get_route_port("web")) as client:
        assert await client.get("/", {"cookie": "a=b", "Cookie": "try=1"}) == "new"


async def test_cancelled_http2_request_is_not_an_error(harness: GatewayHarness) -> None:
    await harness.serve("new", split=Split(period="p", share=100, canaries=("new",)))

    async with http2_client(harness.proxy.get_route_port("web")) as client:
        stream = client.start_request("/hold")
        client.flush()
        await until(lambda: harness.held)
        client.connection.reset_stream(stream)
        client.flush()
        await harness.wait_until_idle()

    assert [*(await harness.counts()).values()] == [RequestCount(abandoned=1)]


async def test_websocket_opens_over_http2_by_alpn(harness: GatewayHarness) -> None:
    await harness.serve(
        "a", hosts=(HostRule(name="shop.test"),), certificates=(new_certificate("shop.test"),)
    )
    upgrade = {":method": "CONNECT", ":protocol": "websocket", "sec-websocket-version": "13"}

    async with http2_client(443) as client:
        await client.wait_for(events.RemoteSettingsChanged)
        stream = client.start_request("/socket", upgrade)
        await client.wait_for(events.ResponseReceived)
        client.connection.send_data(stream, b"\x81\x82\0\0\0\0hi")

        assert (await client.wait_for(events.DataReceived)).data == b"\x81\x05a: hi"


async def test_grpc_streams_pass_and_server_fault_statuses_count_as_errors(
    harness: GatewayHarness, grpc_task: str
) -> None:
    good = ["0,OK", "50,OK", "0,NOT_FOUND", "2,CANCELLED"]
    bad = ["0,UNAVAILABLE", "1,INTERNAL", "50,UNKNOWN", "1,DATA_LOSS"]
    await harness.serve(grpc_task)
    assert await grpc_calls(harness, good + bad) == good + bad

    for side, canaries in ((Side.STABLE, ()), (Side.CANARY, (grpc_task,))):
        await harness.serve(grpc_task, split=Split(period="p", share=50, canaries=canaries))

        assert await grpc_calls(harness, good + bad) == good + bad
        count = (await harness.counts())["p", side, False]
        assert (count.requests, count.errors) == (8, 4)


async def test_http2_only_task_is_served_alongside_http1_tasks(harness: GatewayHarness) -> None:
    async def is_served() -> bool:
        with suppress(ClientError):
            return await harness.count_responses(4) == {"a": 2, "http2": 2}
        return False

    async with await asyncio.start_server(serve_http2, harness.address_of("h2"), TASK_PORT):
        await harness.serve("h2", service="declared", protocol=TaskProtocol.H2C)
        await harness.serve("a", "h2")

        assert await harness.get(key="declared") == "http2"
        await until(is_served)
        await harness.serve("a")
        await harness.wait_until_drained()
        await harness.proxy.stop()


@pytest.mark.parametrize("is_silent", [True, False], ids=["silent", "closing"])
async def test_task_with_both_protocols_gets_http1_after_a_slow_start(
    harness: GatewayHarness, is_silent: bool
) -> None:
    requests, results = [], asyncio.Queue()

    async def serve_both(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer):
            requests.append(await reader.read(1000))
            if requests[-1].startswith(b"PRI"):
                writer.write(b"\0\0\0\4\0\0\0\0\0")  # an empty SETTINGS frame
            elif len(requests) > 1:
                writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
            elif is_silent:
                await reader.read()

    prober = Prober(harness.clock, lambda *result: results.put(result))
    async with await asyncio.start_server(serve_both, harness.address_of("both"), TASK_PORT):
        prober.probe(harness.namespace, RouteSlot(number=1, route=harness.route("both")))

        assert await results.get() == (1, "both", True)
        await prober.stop()


async def test_grpc_web_and_h2c_upgrades_reach_tasks_as_plain_http1(
    harness: GatewayHarness,
) -> None:
    await harness.serve("a")
    upgrade = {"Connection": "Upgrade", "Upgrade": "h2c"}

    assert await harness.get(**{"Content-Type": "application/grpc-web+proto"}) == "a"
    assert "upgrade" not in json.loads(await harness.get("/headers", **upgrade))


async def test_server_sent_events_are_not_buffered(harness: GatewayHarness) -> None:
    await harness.serve("a")

    async with harness.client.get(harness.url("/events")) as response:
        assert await response.content.readline() == b"data: first\n"


async def test_large_headers_and_uploads_pass(harness: GatewayHarness) -> None:
    sticky = RequestField(name="user", is_cookie=True)
    await harness.serve(
        "a", "new", split=Split(period="p", share=100, canaries=("new",), sticky=sticky)
    )
    headers = {f"X-{n}": "x" for n in range(400)} | {"Cookie": "a=b; " * 3500 + "user=1"}

    assert await harness.get(**headers) == "new"
    async with harness.client.post(harness.url("/upload"), data=bytes(1_000_000)) as response:
        assert await response.text() == "1000000"
