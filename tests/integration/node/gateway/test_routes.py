"""Ports, bad routes, forwarding headers and draining."""

from __future__ import annotations

import asyncio
import json
import re

import pytest
from aiohttp import ClientError
from msgspec.structs import replace

from skep.api.types.networking.gateway import HostRule, Split, streams_only_id
from tests.integration.node.gateway.harness import GatewayHarness, raw_request, steady_load
from tests.support.waiting import until

FORGED = {
    "Forwarded": "for=9.9.9.9",
    "X-Forwarded-For": "9.9.9.9",
    "X-Forwarded-Proto": "https",
    "X-Forwarded-Host": "forged",
    "X-Forwarded-Port": "1",
    "X_Forwarded_For": "9.9.9.9",
    "X-Real-IP": "9.9.9.9",
}


async def forwarding_headers(harness: GatewayHarness) -> dict[str, list[str]]:
    headers = json.loads(await harness.get("/headers", Host="web", **FORGED))
    return {name: headers[name] for name in map(str.lower, FORGED) if name in headers}


async def test_forwarding_headers_of_an_untrusted_client_are_replaced(
    harness: GatewayHarness,
) -> None:
    await harness.serve("a", trusted_proxies=("127.0.0.2/31", "::/0"))

    assert await forwarding_headers(harness) == {
        "forwarded": ['for=127.0.0.1;proto=http;host="web"'],
        "x-forwarded-for": ["127.0.0.1"],
        "x-forwarded-proto": ["http"],
        "x-forwarded-host": ["web"],
        "x-forwarded-port": ["80"],
        "x-real-ip": ["127.0.0.1"],
    }


async def test_each_forged_header_is_dropped_also_if_it_comes_alone(
    harness: GatewayHarness,
) -> None:
    await harness.serve("a")
    expected = await harness.get("/headers")

    for name in (*FORGED, "X_Real_IP", "X-Forwarded-User"):
        assert await harness.get("/headers", **{name: "forged"}) == expected


async def test_forwarding_headers_of_containers_and_trusted_proxies_are_extended(
    harness: GatewayHarness,
) -> None:
    expected = {name.lower(): [value] for name, value in FORGED.items()} | {
        "forwarded": ['for=9.9.9.9, for=127.0.0.1;proto=https;host="forged"'],
        "x-forwarded-for": ["9.9.9.9, 127.0.0.1"],
    }
    for settings in ({"has_internal_clients": True}, {"trusted_proxies": ("126.0.0.0/7",)}):
        await harness.serve("a", **settings)

        assert await forwarding_headers(harness) == expected


async def test_requests_by_host_name_are_never_trusted_as_internal(harness: GatewayHarness) -> None:
    await harness.serve("a", has_internal_clients=True, hosts=(HostRule(name="shop.test"),))

    _, body = await raw_request("shop.test", "/headers", "X-Forwarded-For: 9.9.9.9")

    assert json.loads(body)["x-forwarded-for"] == ["127.0.0.1"]


async def test_port_accepts_only_at_the_addresses_of_its_route(harness: GatewayHarness) -> None:
    await harness.proxy.apply({"web": replace(harness.route("a"), addresses=("0::1",))})

    with pytest.raises(ClientError):
        await harness.get()
    async with harness.client.get(
        f"http://[::1]:{harness.proxy.get_route_port('web')}/headers"
    ) as response:
        assert json.loads(await response.text())["forwarded"][0].startswith('for="[::1]";')


async def test_connections_to_tasks_are_reused(harness: GatewayHarness) -> None:
    await harness.serve("a")

    assert len(await harness.count_responses(40, "/peer")) < 20


async def test_invalid_route_is_reported_and_leaves_the_others_working(
    harness: GatewayHarness,
) -> None:
    hosts = (HostRule(name="x 1\nshutdown frontend routes; help"),)
    bad = harness.route("a", service="bad", hosts=hosts)

    await harness.proxy.apply({"bad": bad, "web": harness.route("b")})

    assert (await harness.get(), harness.proxy.get_route_port("bad")) == ("b", 0)
    assert (await harness.proxy.report()).problem.startswith("service bad: its route is not served")
    await harness.proxy.apply({"web": harness.route("b")}, replace_all=True)
    assert (await harness.proxy.report()).problem == ""


async def test_task_drains_until_its_last_request_ends(harness: GatewayHarness) -> None:
    await harness.serve("a", "new", split=Split(period="p", share=100, canaries=("new",)))
    held = asyncio.create_task(harness.get("/hold"))
    await until(lambda: harness.held)

    await harness.serve("new")
    assert await harness.proxy.list_draining_tasks() == set()
    await harness.serve("b")
    assert (await harness.proxy.list_draining_tasks(), await harness.get()) == ({"new"}, "b")
    await harness.restart_daemon()
    assert await harness.proxy.list_draining_tasks() == {"new"}

    harness.release.set()
    assert await held == "new"
    await harness.wait_until_drained()


async def test_servers_of_removed_tasks_are_deleted_once_idle(
    harness: GatewayHarness,
) -> None:
    async def servers() -> set[str]:
        harness.clock.skipped_s += 60
        await harness.serve("c", acme_thumbprint=str(int(harness.clock.skipped_s)))
        (response,) = await harness.api.run(["show servers state 0.stable"])
        return set(re.findall(r" (\w+):127", response))

    async def until_only(*tasks: str) -> None:
        while await servers() != set(tasks):
            assert await harness.get() == "c"

    await harness.serve("a")
    held = asyncio.create_task(harness.get("/hold"))
    await until(lambda: harness.held)
    async with steady_load(harness) as answers:
        await harness.serve("b")
        await until(lambda: answers["b"])
        await harness.serve("c")
        await until_only("a", "c")
        harness.release.set()
        assert await held == "a"
        await until_only("c")

    assert answers.keys() == {"a", "b", "c"}


async def test_removed_route_finishes_its_requests_and_closes_keepalive_connections(
    harness: GatewayHarness,
) -> None:
    await harness.serve("a")
    url = harness.url()
    held = asyncio.create_task(harness.get("/hold"))
    await until(lambda: harness.held)
    await harness.get()

    await harness.proxy.apply({"web": None, "next": harness.route("b", service="next")})

    assert await harness.proxy.list_draining_tasks() == {"a"}
    with pytest.raises(ClientError):
        await harness.client.get(url)
    harness.release.set()
    assert await held == "a"


async def test_draining_task_is_marked_once_it_has_only_streams(harness: GatewayHarness) -> None:
    await harness.serve("a")
    async with harness.client.ws_connect(harness.url("/socket")):
        held = asyncio.create_task(harness.get("/hold"))
        await until(lambda: harness.held)
        await harness.serve("b")
        assert await harness.proxy.list_draining_tasks() == {"a"}

        harness.release.set()

        async def has_only_streams() -> bool:
            return await harness.proxy.list_draining_tasks() == {"a", streams_only_id("a")}

        await until(has_only_streams)
        assert await held == "a"
    await harness.wait_until_drained()


async def test_kept_connection_does_not_follow_its_route_to_another_port(
    harness: GatewayHarness,
) -> None:
    route = harness.route("a", extra_ports=(81,))
    await harness.proxy.apply({"web": route})
    assert await harness.get() == "a"

    swapped = replace(route.http, port=81, extra_ports=(route.http.port,))
    await harness.proxy.apply({"web": replace(route, http=swapped)})

    with pytest.raises(ClientError):
        await harness.get()
