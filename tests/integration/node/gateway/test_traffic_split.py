"""The traffic split between the stable and canary sides of a rollout."""

from __future__ import annotations

import asyncio
from contextlib import closing
from typing import Any

import pytest

from skep.api.types.networking.gateway import RequestField, Split
from tests.integration.node.gateway.harness import GATEWAY, GatewayHarness, steady_load

OWN_COOKIE = RequestField(name="skep-rollout", is_cookie=True)


async def apply_split(harness: GatewayHarness, share: int, **settings: Any) -> None:
    await harness.serve(
        "a", "b", "c", "new", split=Split(period="p", share=share, canaries=("new",), **settings)
    )


async def test_requests_on_one_connection_are_balanced_round_robin(harness: GatewayHarness) -> None:
    await harness.serve("a", "b", "c")

    assert await harness.count_responses(30) == {"a": 10, "b": 10, "c": 10}


async def test_share_is_exact_on_one_connection(harness: GatewayHarness) -> None:
    for share in (5, 50):
        await apply_split(harness, share)

        assert (await harness.count_responses(600))["new"] == pytest.approx(6 * share, abs=3)
    for share in (0, 100):
        await apply_split(harness, share)

        assert (await harness.count_responses(100))["new"] == share


async def test_side_without_tasks_gets_no_requests_unless_share_is_zero(
    harness: GatewayHarness,
) -> None:
    await harness.serve("a", split=Split(period="p", share=100, canaries=("gone",)))
    assert await harness.count_responses(10) == {"a": 10}

    await harness.serve("new", split=Split(period="p", share=1, canaries=("new",)))
    assert await harness.count_responses(10) == {"new": 10}

    await harness.serve("new", split=Split(period="p", share=0, canaries=("new",)))
    assert await harness.count_responses(10) == {"503": 10}


async def test_header_and_cookie_select_the_canary_until_an_abort(
    harness: GatewayHarness,
) -> None:
    value = "a b|c;%[src]\"'\\ #$x, <<"
    matches = (RequestField(name="X.Beta", value=value), RequestField(name="Try", is_cookie=True))
    await apply_split(harness, 0, matches=matches)
    chosen = [{"x.beta": value}, {"Cookie": "Try="}, {"Cookie": "a=1; Try=x; b=2"}]
    others = [
        {},
        {"X.Beta": value + "x"},
        {"X.Beta": ""},
        {"X-Beta": value},
        {"Other": f"x.beta: {value}"},
        {"Cookie": "try=1; NoTry=1; a=Try=1"},
        {"Try": "1"},
    ]

    assert {await harness.get(**headers) for headers in chosen} == {"new"}
    assert {await harness.get(**headers) for headers in others} == {"a", "b", "c"}
    await harness.serve("a")
    assert {await harness.get(**headers) for headers in chosen} == {"a"}


async def test_sticky_users_stay_as_the_share_grows_and_return_at_zero(
    harness: GatewayHarness,
) -> None:
    async def canary_users(share: int, salt: str = "one") -> set[int]:
        await apply_split(harness, share, sticky=RequestField(name="User"), salt=salt)
        return {user for user in range(200) if await harness.get(User=f"u{user}") == "new"}

    few, many = await canary_users(10), await canary_users(50)

    assert few < many
    assert (len(few), len(many)) == (pytest.approx(20, abs=12), pytest.approx(100, abs=20))
    assert await canary_users(50, "two") != many
    assert await canary_users(0) == set()


async def test_proxy_set_sticky_cookie_keeps_the_share_and_the_side(
    harness: GatewayHarness,
) -> None:
    await apply_split(harness, 20, sticky=OWN_COOKIE, sets_sticky_cookie=True)
    is_canary = {}
    for _ in range(200):
        async with harness.client.get(harness.url("/cookie")) as response:
            assert response.cookies["session"].value == "1"
            is_canary[response.cookies["skep-rollout"].value] = await response.text() == "new"

    assert sum(is_canary.values()) == pytest.approx(40, abs=3)
    for value, expected in is_canary.items():
        async with harness.client.get(
            harness.url(), headers={"Cookie": f"skep-rollout={value}"}
        ) as response:
            assert (await response.text() == "new", response.cookies) == (expected, {})


async def test_no_request_fails_in_canaries_aborts_promotions_and_updates(
    harness: GatewayHarness,
) -> None:
    def canary(share: int, task: str) -> Split:
        return Split(period=f"p{share}", share=share, canaries=(task,))

    await harness.serve("a")
    async with steady_load(harness) as answers:
        for _ in range(10):
            await harness.serve("a", "new", split=canary(50, "new"))
            await harness.serve("a")
            await harness.serve("a", "new", split=canary(50, "new"))
            await harness.serve("a", "b", split=canary(100, "b"))
            await harness.serve("b")
            await harness.serve("c")
            await harness.serve("a")

    assert answers.keys() <= {"a", "b", "c", "new"}
    assert await harness.count_responses(10) == {"a": 10}


async def test_dead_task_fails_no_request_and_gets_traffic_once_it_listens(
    harness: GatewayHarness,
) -> None:
    await harness.serve("a", "late")
    assert await harness.count_responses(50) == {"a": 50}

    await harness.start_tasks("late")
    while (response := await harness.get()) != "late":
        assert response == "a"


@pytest.mark.parametrize(
    ("share", "tasks", "later_split"),
    [
        pytest.param(100, ("c", "new"), None, id="completion"),
        pytest.param(100, ("a", "b"), None, id="abort"),
        pytest.param(
            0, ("c", "new"), Split(period="q", share=100, canaries=("c", "new")), id="switch"
        ),
    ],
)
async def test_request_whose_side_loses_its_tasks_during_its_upload_is_answered(
    harness: GatewayHarness, share: int, tasks: tuple[str, ...], later_split: Split | None
) -> None:
    split = Split(period="p", share=share, canaries=("c", "new"))
    await harness.serve("a", "b", "c", "new", split=split, repeats_requests=True)
    reader, writer = await asyncio.open_connection(GATEWAY, harness.proxy.get_route_port("web"))
    with closing(writer):
        writer.write(
            b"PUT / HTTP/1.1\r\nHost: web\r\nConnection: close\r\nContent-Length: 2\r\n\r\n"
        )
        await harness.wait_until_idle(streams=1)

        await harness.serve(*tasks, split=later_split, repeats_requests=True)
        writer.write(b"ok")

        assert (await reader.read()).decode().partition("\r\n\r\n")[2] in tasks
