"""Password checks between the real proxy and the daemon: turns, costs, and an absent daemon."""

from __future__ import annotations

import asyncio

from aiohttp import ClientSession, TCPConnector

from engine.gateway.core.haproxy.slots import INITIAL_POOL_SIZE
from engine.gateway.core.reasons import REASONS
from skep.api.types.networking.http_options import HttpOptions, PasswordFile
from tests.integration.node.gateway.logins import PROTECTED, SLOW_HASH, list_paths, login, send_raw
from tests.integration.node.gateway.observations import wait_for_entries

COST_10_HASH = "$2y$10$hlk/CXiEGbiG9uyZQPf/S.NM3zxYjg6.7nArA4Ko.zrCbJI.x35wW"
SLOW = HttpOptions(passwords=PasswordFile(hashes=(("slow", COST_10_HASH), ("slower", SLOW_HASH))))


def count_checked(guesses):
    """Count the guesses that have had a turn, not those that have run out of time."""
    return sum(guess.done() and int(guess.result()) == 401 for guess in guesses)


async def test_wrong_logins_hold_up_neither_another_service_nor_another_client(harness):
    await harness.serve("a", options=SLOW)
    await harness.serve("b", service="other", options=PROTECTED)
    guesses = [asyncio.ensure_future(harness.get(**login("slow", f"x{n}"))) for n in range(40)]
    assert await next(asyncio.as_completed(guesses)) == "401"

    assert await harness.get(key="other", **login("bcrypt")) == "b"
    async with (
        ClientSession(connector=TCPConnector(local_addr=("127.0.5.1", 0))) as client,
        client.get(harness.url(), headers=login("slow")) as response,
    ):
        assert response.status == 200

    assert count_checked(guesses) < 10
    for guess in guesses:
        guess.cancel()


async def test_guesses_from_many_addresses_share_their_services_turn(harness):
    async def guess(number):
        async with (
            ClientSession(connector=TCPConnector(local_addr=(f"127.0.5.{number}", 0))) as client,
            client.get(harness.url(), headers=login("slower", f"x{number}")) as response,
        ):
            return response.status

    await harness.serve("a", options=SLOW)
    await harness.serve("b", service="other", options=PROTECTED)
    guesses = [asyncio.ensure_future(guess(number)) for number in range(1, 61)]
    assert await next(asyncio.as_completed(guesses)) == 401

    for user in ("bcrypt", "apr1"):
        assert await harness.get(key="other", **login(user)) == "b"

    assert count_checked(guesses) < 10
    assert set(await asyncio.gather(*guesses)) == {401, 429}
    reasons = {(entry.Status, entry.Reason) for entry in await wait_for_entries(harness, 62)}
    assert reasons == {(200, ""), (401, REASONS["password"]), (429, REASONS["login-busy"])}


async def test_only_remembered_logins_work_while_the_daemon_is_away(harness):
    await harness.serve("a", options=PROTECTED)
    assert await harness.get(**login()) == "a"
    await harness.proxy.detach()

    assert await harness.get(**login()) == "a"
    new_logins = (login("bcrypt"), login(password="wrong"))
    assert await asyncio.gather(*(harness.get("/new", **new) for new in new_logins)) == ["503"] * 2
    assert "/new" not in list_paths(harness)

    waiting = asyncio.ensure_future(harness.client.get(harness.url(), headers=login("bcrypt")))
    await harness.restart_daemon()
    async with await waiting as response:
        assert response.status == 200
    reasons = [entry.Reason for entry in await wait_for_entries(harness, 4) if entry.Status == 503]
    assert reasons == [REASONS["login-unchecked"]] * 2


async def test_client_that_leaves_during_its_check_is_no_error(harness):
    await harness.serve("a", options=SLOW)
    head = f"GET / HTTP/1.1\r\nHost: a\r\nAuthorization: {login('slower')['Authorization']}"

    await send_raw(harness, f"{head}\r\n\r\n".encode(), then_leave=True)

    (entry,) = await wait_for_entries(harness, 1)
    assert (entry.ServiceID, entry.Reason) == ("web", REASONS["client-left"])
    assert sum(row.count.errors for row in await harness.proxy.take_traffic()) == 0


async def test_logins_that_wait_across_a_reload_are_checked(harness):
    await harness.serve("a", options=SLOW)
    guesses = [asyncio.ensure_future(harness.get(**login("slow", f"x{n}"))) for n in range(4)]
    await next(asyncio.as_completed(guesses))

    others = (f"other{number}" for number in range(INITIAL_POOL_SIZE))
    await harness.proxy.apply({name: harness.route(service=name) for name in others})

    assert await asyncio.gather(*guesses) == ["401"] * 4
    assert await harness.get(**login("slower")) == "a"
