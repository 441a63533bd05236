"""The access log of a real HAProxy."""

from __future__ import annotations

import asyncio
import re
import ssl
from contextlib import suppress

import pytest
from aiohttp import ClientError

from engine.gateway.core.reasons import REASONS
from skep.api.types.networking.gateway import HostRule, TaskProtocol
from tests.integration.node.gateway.harness import GATEWAY, TASK_PORT, raw_request
from tests.integration.node.gateway.observations import read_entries, wait_for_entries
from tests.support.waiting import until


async def send(data, port=80):
    reader, writer = await asyncio.open_connection(GATEWAY, port)
    writer.write(data)
    with suppress(ConnectionError):
        await reader.readline()
    writer.close()


async def test_log_has_the_request_without_credentials_or_raw_bytes(harness):
    await harness.serve("a", hosts=(HostRule(name="web.test"),))
    secrets = ("Authorization: Bearer SECRET", "Cookie: id=SECRET", "Referer: /?SECRET")

    await raw_request("Web.test:80", "/orders/7?token=SECRET", *secrets)
    await raw_request("web.test", "http://ann:SECRET@web.test/a;jsessionid=SECRET")
    await raw_request("web.test", '/müsli"\u202e#SECRET')
    await raw_request("unknown.test", "/" + "ü" * 5000)

    first, *others = await wait_for_entries(harness, 4)
    assert (first.Client, first.Method, first.Status) == (GATEWAY, "GET", 200)
    assert (first.ServiceID, first.TaskID, first.Reason) == ("web", "a", "")
    assert first.Bytes > 0
    assert [(entry.Host, entry.Path[:40]) for entry in (first, *others)] == [
        ("web.test", "/orders/7"),
        ("web.test", "/a"),
        ("web.test", "/m%C3%BCsli%22%E2%80%AE"),
        ("unknown.test", ("/" + "%C3%BC" * 7)[:40]),
    ]
    assert not any(b"SECRET" in path.read_bytes() for path in harness.log_directory.iterdir())


async def test_each_refusal_has_its_reason(harness):
    async def answer(reader, writer):
        head = await reader.readuntil(b"\r\n\r\n")
        short = b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf"
        writer.write(short if b"/short" in head else b"no HTTP\r\n\r\n")
        await cut.wait()
        writer.close()

    cut = asyncio.Event()
    await harness.serve("a", hosts=(HostRule(name="web.test", path="/api"),))
    await harness.serve(service="empty")
    port, expected = harness.proxy.get_route_port("web"), []

    async def expect(service, task, status, reason):
        expected.append((service, task, status, REASONS.get(reason, "")))
        entries = await wait_for_entries(harness, len(expected))
        assert [(e.ServiceID, e.TaskID, e.Status, e.Reason) for e in entries] == expected

    await raw_request("unknown.test")
    await expect("", "", 404, "unknown-host")
    await raw_request("web.test", "/api/../x")
    await expect("web", "", 400, "dot-segment")
    await send(b"GET /a b c\r\n\r\n")
    await expect("", "", 400, "bad-request")
    await send(b"GET /a b c\r\n\r\n", port)
    await expect("web", "", 400, "bad-request")
    with pytest.raises((ssl.SSLError, ConnectionError)):
        await asyncio.open_connection(GATEWAY, 443, ssl=ssl.create_default_context())
    await expect("", "", 0, "tls-failed")
    await harness.get(key="empty")
    await expect("empty", "", 503, "no-task")
    await harness.get("/drop")
    await expect("web", "a", 502, "task-closed")
    await harness.get()
    await expect("web", "a", 200, "")

    with pytest.raises(ClientError):
        await harness.get("/drop")
    await until(lambda: count_errors(harness, "web", ""))
    await expect("web", "", 0, "task-dropped")

    _, writer = await asyncio.open_connection(GATEWAY, port)
    writer.write(b"GET /hold HTTP/1.1\r\nHost: web\r\n\r\n")
    await until(lambda: harness.held)
    writer.close()
    await expect("web", "a", 0, "client-left")

    async with await asyncio.start_server(answer, harness.address_of("raw"), TASK_PORT):
        await harness.serve("raw", service="raw", protocol=TaskProtocol.HTTP1)
        await harness.get(key="raw")
        await expect("raw", "raw", 502, "invalid-response")
        async with harness.client.get(harness.url("/short", "raw")) as response:
            cut.set()
            with pytest.raises(ClientError):
                await response.read()
        await expect("raw", "raw", 200, "task-broke-off")


async def count_errors(harness, service, task):
    rows = await harness.proxy.take_traffic()
    return sum(row.count.errors for row in rows if (row.service_id, row.task_id) == (service, task))


async def test_proxy_serves_without_the_daemon_and_the_log_says_what_it_lost(harness):
    await harness.serve("a")
    await harness.get("/before")
    await wait_for_entries(harness, 1)
    await harness.proxy.detach()

    assert await harness.get("/away") == "a"
    # 2,500 lines of 2 KiB are more than the ring holds.
    head = b"GET /" + b"\xff" * 700 + b" HTTP/1.1\r\nHost: unknown.test\r\n\r\n"
    reader, writer = await asyncio.open_connection(GATEWAY, 80)
    for _ in range(2500):
        writer.write(head)
        await reader.readuntil(b"unknown host or path")
    writer.close()
    await harness.restart_daemon()
    await wait_for_entries(harness, 100)
    await until(lambda: is_accounted_for(harness, 2502))

    entries = [entry for entry in read_entries(harness) if entry.Path != "/probe"]
    assert [entry.Path for entry in entries[:2]] == ["/before", "/away"]
    assert any("the daemon was away" in entry.Warning for entry in entries)


async def test_proxy_does_not_reconnect_in_a_busy_loop_while_the_daemon_is_away(harness):
    async def read_counter(name):
        (info,) = await harness.api.run(["show info"])
        return int(re.search(rf"^{name}: (\d+)", info, re.MULTILINE)[1])

    await harness.serve("a")
    await harness.get()
    await wait_for_entries(harness, 1)
    await harness.proxy.detach()
    streams = await read_counter("CumReq")

    await harness.count_responses(100)

    # HAProxy counts each of a ring's attempts as a request.
    assert await read_counter("CumReq") - streams < 120


async def is_accounted_for(harness, count):
    """Send a request, with which HAProxy reports its losses, and count all earlier requests."""
    await harness.get("/probe")
    entries = [entry for entry in read_entries(harness) if entry.Path != "/probe"]
    lost = sum(int(entry.Warning.split()[0].replace(",", "")) for entry in entries if entry.Warning)
    return lost + sum(1 + entry.Omitted for entry in entries if not entry.Warning) >= count
