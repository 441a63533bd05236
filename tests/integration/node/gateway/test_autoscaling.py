"""Counting the requests of autoscaled services, and delaying those to a service without tasks."""

from __future__ import annotations

import asyncio

import pytest

from engine.gateway.core.haproxy import rules
from engine.gateway.core.haproxy.config import LOG
from engine.gateway.core.haproxy.slots import INITIAL_POOL_SIZE
from skep.api.types.networking.gateway import HostRule, RequestField, ServiceRequests, Split
from tests.integration.node.gateway.departures import NOTICED_PROTOCOLS, wait_for_response
from tests.integration.node.gateway.harness import GatewayHarness, raw_request
from tests.support.waiting import until

AT_ZERO = {"is_counted": True, "waits_for_task": True, "hosts": (HostRule(name="shop.test"),)}
SPLIT = Split(period="1", share=0)
STICKY = Split(period="1", share=0, sticky=RequestField(name="user"))


async def wait_for_totals(harness: GatewayHarness, started: int, open_requests: int) -> None:
    async def has_totals() -> bool:
        report = await harness.proxy.report()
        return report.requests == (ServiceRequests("web", started, open_requests),)

    await until(has_totals)


async def test_requests_are_counted_before_during_and_after_a_rollout(
    harness: GatewayHarness,
) -> None:
    await harness.serve("a", is_counted=True)
    await wait_for_totals(harness, 0, 0)
    assert await harness.count_responses(3) == {"a": 3}

    await harness.serve("a", is_counted=True, split=SPLIT)
    await harness.count_responses(4)

    await wait_for_totals(harness, 7, 0)
    assert [count.requests for count in (await harness.counts()).values()] == [4]
    await harness.serve("a", is_counted=True)
    await harness.get()
    await wait_for_totals(harness, 4, 0)
    await harness.serve("a")
    assert (await harness.proxy.report()).requests == ()


@pytest.mark.parametrize("split", [None, SPLIT, STICKY], ids=["steady", "weighted", "sticky"])
async def test_requests_wait_for_the_first_task(
    harness: GatewayHarness, split: Split | None
) -> None:
    await harness.serve(split=split, **AT_ZERO)
    upload = asyncio.ensure_future(harness.client.post(harness.url("/upload"), data=bytes(10**6)))
    requests = asyncio.gather(harness.get(), raw_request("shop.test"))
    await wait_for_totals(harness, 3, 3)

    await harness.restart_daemon()
    await harness.serve("a", split=split, **AT_ZERO)

    assert await requests == ["a", (200, "a")]
    assert await (await upload).text() == "1000000"


async def test_waiting_request_outlasts_a_reload(harness: GatewayHarness) -> None:
    await harness.serve(**AT_ZERO)
    requests = asyncio.gather(harness.get(), raw_request("shop.test"))
    await wait_for_totals(harness, 2, 2)
    instance = (await harness.proxy.report()).instance

    others = (f"other{number}" for number in range(INITIAL_POOL_SIZE))
    await harness.proxy.apply({name: harness.route(service=name) for name in others})
    await wait_for_totals(harness, 2, 2)
    await harness.serve("a", **AT_ZERO)

    assert (await harness.proxy.report()).instance != instance
    assert await requests == ["a", (200, "a")]


async def test_waiting_request_never_reaches_the_next_service_in_its_slot(
    harness: GatewayHarness,
) -> None:
    await harness.serve(**AT_ZERO)
    port = harness.proxy.get_route_port("web")
    others = (f"other{number}" for number in range(INITIAL_POOL_SIZE - 1))
    await harness.proxy.apply({name: harness.route(service=name) for name in others})
    request = asyncio.ensure_future(harness.get())
    await wait_for_totals(harness, 1, 1)

    await harness.proxy.apply({"web": None, "next": harness.route("b", service="next")})

    assert harness.proxy.get_route_port("next") == port
    assert await request == "503"


@pytest.mark.parametrize("protocol", NOTICED_PROTOCOLS)
async def test_client_that_leaves_stops_waiting_and_is_not_logged(
    harness: GatewayHarness, protocol: str
) -> None:
    await harness.serve(**AT_ZERO)
    log = (harness.directory / LOG).read_text()
    request = asyncio.ensure_future(wait_for_response(protocol, 80, "/", {}))
    await wait_for_totals(harness, 1, 1)

    request.cancel()

    await wait_for_totals(harness, 1, 0)
    assert (harness.directory / LOG).read_text() == log


async def test_requests_beyond_the_limit_do_not_wait(
    harness: GatewayHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rules, "MAX_WAITING_REQUESTS", 2)
    await harness.restart_daemon()
    await harness.serve(**AT_ZERO)
    waiting = asyncio.gather(harness.get(), harness.get())
    await wait_for_totals(harness, 2, 2)

    assert await harness.get() == "503"

    await harness.serve("a", **AT_ZERO)
    assert await waiting == ["a", "a"]
