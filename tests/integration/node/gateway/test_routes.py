"""Ports, bad routes, forwarding headers and draining."""

from __future__ import annotations

import asyncio
import json
import re

import pytest
from aiohttp import ClientError
from msgspec.structs import replace

from api.types.gateway import HostRule, Split
from tests.integration.node.gateway.harness import Bed, raw_request, steady_load, until

FORGED = {
    "Forwarded": "for=9.9.9.9",
    "X-Forwarded-For": "9.9.9.9",
    "X-Forwarded-Proto": "https",
    "X-Forwarded-Host": "forged",
    "X-Forwarded-Port": "1",
    "X_Forwarded_For": "9.9.9.9",
    "X-Real-IP": "9.9.9.9",
}


async def forwarding_headers(bed: Bed) -> dict[str, list[str]]:
    seen = json.loads(await bed.get("/headers", Host="web", **FORGED))
    return {name: seen[name] for name in map(str.lower, FORGED) if name in seen}


async def test_forwarding_headers_of_a_client_are_not_believed(bed: Bed) -> None:
    await bed.serve("a", trusted_proxies=("127.0.0.2/31", "::/0"))

    assert await forwarding_headers(bed) == {
        "forwarded": ['for=127.0.0.1;proto=http;host="web"'],
        "x-forwarded-for": ["127.0.0.1"],
        "x-forwarded-proto": ["http"],
        "x-forwarded-host": ["web"],
    }


async def test_forwarding_headers_of_containers_and_trusted_proxies_are_extended(bed: Bed) -> None:
    expected = {name.lower(): [value] for name, value in FORGED.items()} | {
        "forwarded": ['for=9.9.9.9, for=127.0.0.1;proto=http;host="web"'],
        "x-forwarded-for": ["9.9.9.9, 127.0.0.1"],
    }
    for settings in ({"is_inside": True}, {"trusted_proxies": ("126.0.0.0/7",)}):
        await bed.serve("a", **settings)

        assert await forwarding_headers(bed) == expected


async def test_clients_of_host_names_are_never_inside(bed: Bed) -> None:
    await bed.serve("a", is_inside=True, hosts=(HostRule(name="shop.test"),))

    _, body = await raw_request("shop.test", "/headers", "X-Forwarded-For: 9.9.9.9")

    assert json.loads(body)["x-forwarded-for"] == ["127.0.0.1"]


async def test_port_accepts_only_at_the_addresses_of_its_route(bed: Bed) -> None:
    await bed.proxy.apply({"web": replace(bed.route("a"), addresses=("0::1",))})

    with pytest.raises(ClientError):
        await bed.get()
    async with bed.client.get(f"http://[::1]:{bed.proxy.port_of('web')}/headers") as answer:
        assert json.loads(await answer.text())["forwarded"][0].startswith('for="[::1]";')


async def test_connections_to_tasks_are_reused(bed: Bed) -> None:
    await bed.serve("a")

    assert len(await bed.answers(40, "/peer")) < 20


async def test_bad_route_is_named_and_leaves_the_others_working(bed: Bed) -> None:
    hosts = (HostRule(name="x 1\nshutdown frontend routes; help"),)
    bad = bed.route("a", service="bad", hosts=hosts)

    await bed.proxy.apply({"bad": bad, "web": bed.route("b")})

    assert (await bed.get(), bed.proxy.port_of("bad")) == ("b", 0)
    assert (await bed.proxy.report()).problem.startswith("service bad: its route is not served")
    await bed.proxy.apply({"web": bed.route("b")}, is_complete=True)
    assert (await bed.proxy.report()).problem == ""


async def test_task_drains_until_its_last_request_ends(bed: Bed) -> None:
    await bed.serve("a", "new", split=Split(period="p", share=100, canaries=("new",)))
    held = asyncio.create_task(bed.get("/hold"))
    await until(lambda: bed.held)

    await bed.serve("new")
    assert await bed.proxy.draining() == set()
    await bed.serve("b")
    assert (await bed.proxy.draining(), await bed.get()) == ({"new"}, "b")
    await bed.restart_daemon()
    assert await bed.proxy.draining() == {"new"}

    bed.release.set()
    assert await held == "new"
    await bed.until_drained()


async def test_servers_of_tasks_that_have_left_are_deleted_once_unused(bed: Bed) -> None:
    async def servers() -> set[str]:
        bed.clock.skipped_s += 60
        await bed.serve("c", acme_thumbprint=str(int(bed.clock.skipped_s)))
        (answer,) = await bed.api.run(["show servers state 0.stable"])
        return set(re.findall(r" (\w+):127", answer))

    async def until_only(*tasks: str) -> None:
        while await servers() != set(tasks):
            assert await bed.get() == "c"

    await bed.serve("a")
    held = asyncio.create_task(bed.get("/hold"))
    await until(lambda: bed.held)
    async with steady_load(bed) as answers:
        await bed.serve("b")
        await until(lambda: answers["b"])
        await bed.serve("c")
        await until_only("a", "c")
        bed.release.set()
        assert await held == "a"
        await until_only("c")

    assert answers.keys() == {"a", "b", "c"}


async def test_removed_route_finishes_its_requests_and_closes_kept_connections(bed: Bed) -> None:
    await bed.serve("a")
    url = bed.url()
    held = asyncio.create_task(bed.get("/hold"))
    await until(lambda: bed.held)
    await bed.get()

    await bed.proxy.apply({"web": None, "next": bed.route("b", service="next")})

    assert await bed.proxy.draining() == {"a"}
    with pytest.raises(ClientError):
        await bed.client.get(url)
    bed.release.set()
    assert await held == "a"
