"""The DNS worker against Knot and PowerDNS, alone and in orders from pebble."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
import time
from contextlib import asynccontextmanager

import msgspec
import pytest

from manager.gateway.acme_client import AcmeClient
from manager.gateway.core.dns_zones import parse_zones
from manager.gateway.core.pem import read_bundle
from manager.gateway.dns01 import provider
from manager.gateway.dns01.process import send_txt_request
from manager.gateway.dns01.request import TxtAction, TxtError, TxtRequest
from skep.process.tasks import cancel
from tests.fakes.acme import https_cluster, https_spec
from tests.fakes.dns_zones import APEX, CHALLENGE, TOKEN, WILDCARD, format_zone
from tests.integration.cluster.name_servers import (
    add_foreign_value,
    find_free_ports,
    knot_at,
    knot_on_loopback,
    needs_knot,
    needs_powerdns,
    powerdns_on_loopback,
)
from tests.integration.cluster.pebble import needs_pebble, pebble_on_loopback

KNOT = pytest.param(knot_on_loopback, marks=needs_knot, id="knot")
POWERDNS = pytest.param(powerdns_on_loopback, marks=needs_powerdns, id="powerdns")
VALUES = "-first", "second"


def build_request(zone: bytes, action: TxtAction = TxtAction.ADD) -> TxtRequest:
    return TxtRequest(action, parse_zones(zone)[0], CHALLENGE, VALUES)


def format_api_zone(url: str) -> bytes:
    return format_zone({"pdns_server": url, "auth_token": TOKEN}, provider="powerdns")


@asynccontextmanager
async def serve(response: bytes = b""):
    """Yield the URL of a server that sends this response, or none, and a queue of its clients."""
    readers, writers = asyncio.Queue(), []

    async def accept(reader, writer):
        writers.append(writer)
        await reader.readuntil(b"\r\n\r\n")
        readers.put_nowait(reader)
        writer.write(response)

    async with await asyncio.start_server(accept, "127.0.0.1", 0) as server:
        try:
            yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}", readers
        finally:
            for writer in writers:
                writer.close()


@asynccontextmanager
async def pebble_cluster(name_server):
    async with https_cluster() as cluster:
        with pebble_on_loopback(1, name_server.endpoint) as pebble:
            cluster.services.advance(time.time() - cluster.services.now_ns() / 1e9)
            await cluster.add_secret("ca", pebble.directory_ca.read_bytes())
            await cluster.label({"skep.acme.directory": pebble.directory, "skep.acme.ca": "ca"})
            cluster.connect, cluster.send_txt_request = AcmeClient, send_txt_request
            await cluster.elect()
            yield cluster, pebble
            await cluster.stop()


async def wait_issued(cluster, replaced=b""):
    await cluster.until(
        lambda: (c := cluster.stored(WILDCARD)) and c.issued and c.issued.pem != replaced
    )
    await cluster.until(lambda: not cluster.stored(WILDCARD).txt_records)
    return cluster.stored(WILDCARD).issued


@needs_knot
@needs_pebble
async def test_sixty_previews_share_one_order_despite_a_lagging_secondary_and_a_new_leader():
    address, port, other_port = find_free_ports()
    with knot_at(address, port) as primary, knot_at(address, other_port, (), port) as secondary:
        foreign = add_foreign_value(primary)
        async with pebble_cluster(secondary) as (cluster, pebble):
            servers = [primary.endpoint, secondary.endpoint]
            await cluster.use_zones(primary.format_zone(name_servers=servers))
            for number in range(60):
                spec = https_spec(f"pr-{number}.{APEX}", "acme", f"web{number}")
                await cluster.services.create(spec)
            await cluster.until(lambda: cluster.stored(WILDCARD))
            await cluster.until(
                lambda: cluster.stored(WILDCARD).failure or cluster.services.advance(0.5)
            )
            [problem] = cluster.problems()
            assert f"{secondary.endpoint} still answers with a CNAME" in problem
            assert len(primary.list_values() - foreign) == 2

            await cluster.elect()
            secondary.refresh()
            pem = (await wait_issued(cluster)).pem

            assert set(read_bundle(pem).names) == {WILDCARD, APEX}
            assert {cluster.served(f"web{n}")[f"pr-{n}.{APEX}"] for n in range(60)} == {pem}
            assert (pebble.orders(), primary.list_values(), cluster.problems()) == (1, foreign, [])


@pytest.mark.slow
@needs_powerdns
@needs_pebble
async def test_provider_serves_an_order_and_its_renewal():
    with powerdns_on_loopback() as server:
        async with pebble_cluster(server) as (cluster, pebble):
            await cluster.use_zones(server.format_zone())
            first = await wait_issued(cluster)

            cluster.services.advance((first.renew_ns - cluster.services.now_ns()) / 1e9)
            await wait_issued(cluster, first.pem)

            assert (pebble.orders(), server.list_values()) == (2, set())


@pytest.mark.slow
@needs_knot
@needs_pebble
async def test_delegated_name_works_once_its_cname_exists():
    with knot_on_loopback() as server:
        async with pebble_cluster(server) as (cluster, _):
            await cluster.use_zones(server.format_zone(delegated_name="acme.example.com"))
            await cluster.until(lambda: "is a CNAME to acme.example.com" in str(cluster.problems()))
            assert "TXT record" in cluster.problems()[0]

            server.add(CHALLENGE, "CNAME", "acme.example.com.")
            cluster.services.advance(60)
            await wait_issued(cluster)

            assert server.list_values() == set()


@pytest.mark.slow
@pytest.mark.parametrize("start", [KNOT, POWERDNS])
async def test_changes_can_be_repeated_and_spare_foreign_values(start):
    with start() as server:
        foreign, zone = add_foreign_value(server), server.format_zone()

        for action in (TxtAction.ADD, TxtAction.ADD, TxtAction.CHECK_PRESENT):
            await send_txt_request(build_request(zone, action))
        assert server.list_values() == {*foreign, *VALUES}
        with pytest.raises(TxtError, match="still has the values"):
            await send_txt_request(build_request(zone, TxtAction.CHECK_ABSENT))

        for action in (TxtAction.REMOVE, TxtAction.REMOVE, TxtAction.CHECK_ABSENT):
            await send_txt_request(build_request(zone, action))
        assert server.list_values() == foreign


@pytest.mark.slow
@pytest.mark.parametrize("start", [KNOT, POWERDNS])
async def test_wrong_credentials_are_named_as_the_cause(start):
    with start() as server, pytest.raises(TxtError, match=r"refused the key|status 401"):
        await send_txt_request(build_request(server.format_zone("d3Jvbmc=")))


@pytest.mark.slow
@needs_powerdns
async def test_library_downloads_and_stores_nothing(monkeypatch, tmp_path):
    async with serve(b"HTTP/1.0 403 No\r\n\r\n") as (proxy, clients):
        for name in ("http_proxy", "https_proxy"):
            monkeypatch.setenv(name, proxy)
        for name in ("no_proxy", "NO_PROXY"):
            monkeypatch.delenv(name, raising=False)
        monkeypatch.setenv("HOME", str(tmp_path))
        with powerdns_on_loopback() as server:
            await send_txt_request(build_request(server.format_zone()))

            assert server.list_values() == set(VALUES)
    assert (clients.qsize(), os.listdir(tmp_path)) == (0, [])


@pytest.mark.slow
@pytest.mark.parametrize(("status", "reason"), [(503, "status 503$"), (200, "JSONDecodeError")])
async def test_error_repeats_neither_the_url_nor_the_response(status, reason):
    response = f"HTTP/1.0 {status} {TOKEN}\r\nContent-Length: {len(TOKEN)}\r\n\r\n{TOKEN}"
    async with serve(response.encode()) as (url, _):
        with pytest.raises(TxtError, match=reason) as error:
            await send_txt_request(build_request(format_api_zone(f"{url}/{TOKEN}")))

    assert TOKEN not in str(error.value)


@pytest.mark.slow
async def test_missing_option_is_explained():
    with pytest.raises(TxtError, match=r"options \(auth_token, pdns_server"):
        await send_txt_request(build_request(format_zone()))


@pytest.mark.slow
async def test_hanging_worker_ends_at_its_time_out_and_with_the_leadership():
    async with serve() as (url, clients):
        request = build_request(format_api_zone(url))
        task = asyncio.create_task(send_txt_request(request))
        connection = await clients.get()

        await cancel(task)

        await connection.read()  # until the worker's socket closes
        with pytest.raises(TxtError, match="no answer came within 1 s"):
            await send_txt_request(request, timeout_s=1)


@pytest.mark.slow
async def test_worker_dies_with_its_manager():
    async with serve() as (url, clients):
        script = '"$0" -m manager.gateway.dns01.worker $$; :'
        parent = await asyncio.create_subprocess_exec(
            "sh", "-c", script, sys.executable, stdin=subprocess.PIPE
        )
        parent.stdin.write(msgspec.json.encode(build_request(format_api_zone(url))))
        parent.stdin.close()
        connection = await clients.get()

        parent.kill()

        await connection.read()  # until the worker's socket closes
        await parent.wait()


def test_provider_with_a_single_value_is_refused_before_any_request(monkeypatch):
    monkeypatch.delattr(provider, "_create_client")
    request = build_request(format_zone({"auth_token": TOKEN}, provider="duckdns"))

    with pytest.raises(TxtError, match="duckdns holds only one TXT value"):
        provider.call_provider(request)
