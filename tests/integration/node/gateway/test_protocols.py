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

from api.types.gateway import HostRule, RequestCount, RequestField, Side, Split, TaskProtocol
from tests.integration.node.gateway.harness import GATEWAY, TASK_PORT, Bed, until
from tests.integration.node.gateway.http2 import Http2Client, serve_http2
from tests.integration.node.gateway.tls import new_certificate, without_verification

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
async def grpc_task(bed: Bed) -> AsyncIterator[str]:
    address = f"{bed.address_of('rpc')}:{TASK_PORT}"
    server = await asyncio.create_subprocess_exec(*PEER, "serve", address, stdin=PIPE, stdout=PIPE)
    try:
        await server.stdout.readline()
        yield "rpc"
    finally:
        server.kill()
        await server.communicate()


async def grpc_calls(bed: Bed, requests: list[str]) -> list[str]:
    address = f"{GATEWAY}:{bed.proxy.port_of('web')}"
    client = await asyncio.create_subprocess_exec(*PEER, "call", address, *requests, stdout=PIPE)
    return (await client.communicate())[0].decode().split()


async def test_share_is_exact_on_http2_in_front_of_http1_tasks(bed: Bed) -> None:
    await bed.serve("a", "new", split=Split(period="p", share=50, canaries=("new",)))

    async with http2_client(bed.proxy.port_of("web")) as client:
        answers = Counter([await client.get() for _ in range(400)])

    assert answers["new"] == pytest.approx(200, abs=3)


async def test_cookie_in_its_own_http2_field_chooses_the_new_side(bed: Bed) -> None:
    matches = (RequestField(name="try", value="1", is_cookie=True),)
    await bed.serve(
        "a", "new", split=Split(period="p", share=0, canaries=("new",), matches=matches)
    )

    async with http2_client(bed.proxy.port_of("web")) as client:
        assert await client.get("/", {"cookie": "a=b", "Cookie": "try=1"}) == "new"


async def test_cancelled_http2_request_is_not_an_error(bed: Bed) -> None:
    await bed.serve("new", split=Split(period="p", share=100, canaries=("new",)))

    async with http2_client(bed.proxy.port_of("web")) as client:
        stream = client.begin("/hold")
        client.flush()
        await until(lambda: bed.held)
        client.connection.reset_stream(stream)
        client.flush()
        await bed.until_idle()

    assert [*(await bed.counts()).values()] == [RequestCount(abandoned=1)]


async def test_websocket_opens_over_http2_by_alpn(bed: Bed) -> None:
    await bed.serve(
        "a", hosts=(HostRule(name="shop.test"),), certificates=(new_certificate("shop.test"),)
    )
    upgrade = {":method": "CONNECT", ":protocol": "websocket", "sec-websocket-version": "13"}

    async with http2_client(443) as client:
        await client.wait_for(events.RemoteSettingsChanged)
        stream = client.begin("/socket", upgrade)
        await client.wait_for(events.ResponseReceived)
        client.connection.send_data(stream, b"\x81\x82\0\0\0\0hi")

        assert (await client.wait_for(events.DataReceived)).data == b"\x81\x05a: hi"


async def test_grpc_streams_pass_and_statuses_that_blame_the_server_are_errors(
    bed: Bed, grpc_task: str
) -> None:
    good = ["0,OK", "50,OK", "0,NOT_FOUND", "2,CANCELLED"]
    bad = ["0,UNAVAILABLE", "1,INTERNAL", "50,UNKNOWN", "1,DATA_LOSS"]
    await bed.serve(grpc_task)
    assert await grpc_calls(bed, good + bad) == good + bad

    for side, canaries in ((Side.STABLE, ()), (Side.CANARY, (grpc_task,))):
        await bed.serve(grpc_task, split=Split(period="p", share=50, canaries=canaries))

        assert await grpc_calls(bed, good + bad) == good + bad
        count = (await bed.counts())["p", side, False]
        assert (count.requests, count.errors) == (8, 4)


async def test_task_that_speaks_only_http2_is_served_beside_others(bed: Bed) -> None:
    async def is_served() -> bool:
        with suppress(ClientError):
            return await bed.answers(4) == {"a": 2, "http2": 2}
        return False

    async with await asyncio.start_server(serve_http2, bed.address_of("h2"), TASK_PORT):
        await bed.serve("h2", service="declared", protocol=TaskProtocol.H2C)
        await bed.serve("a", "h2")

        assert await bed.get(key="declared") == "http2"
        await until(is_served)
        await bed.serve("a")
        await bed.until_drained()
        await bed.proxy.stop()


async def test_grpc_web_and_h2c_upgrades_reach_tasks_as_plain_http1(bed: Bed) -> None:
    await bed.serve("a")
    upgrade = {"Connection": "Upgrade", "Upgrade": "h2c"}

    assert await bed.get(**{"Content-Type": "application/grpc-web+proto"}) == "a"
    assert "upgrade" not in json.loads(await bed.get("/headers", **upgrade))


async def test_events_arrive_before_their_stream_ends(bed: Bed) -> None:
    await bed.serve("a")

    async with bed.client.get(bed.url("/events")) as answer:
        assert await answer.content.readline() == b"data: first\n"


async def test_large_headers_and_uploads_pass(bed: Bed) -> None:
    sticky = RequestField(name="user", is_cookie=True)
    await bed.serve(
        "a", "new", split=Split(period="p", share=100, canaries=("new",), sticky=sticky)
    )
    headers = {f"X-{n}": "x" for n in range(400)} | {"Cookie": "a=b; " * 3500 + "user=1"}

    assert await bed.get(**headers) == "new"
    async with bed.client.post(bed.url("/upload"), data=bytes(1_000_000)) as answer:
        assert await answer.text() == "1000000"
