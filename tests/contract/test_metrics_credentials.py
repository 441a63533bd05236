"""Credentials, private CAs and notifications, against real HTTP and HTTPS servers."""

from __future__ import annotations

import json
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from aiohttp import web

from manager.outbound.credentials import NO_CREDENTIALS, parse_credentials
from manager.outbound.http_metrics_provider import HttpMetricsProvider
from skep.api.errors import InvalidArgument, SkepError, Unavailable
from tests.contract.prometheus_api import server, vector
from tests.integration.cluster.webhook_receiver import server_context, write_certificate

TOKEN = parse_credentials(b"s3cret\nX-Scope-OrgID: shop\n")


@asynccontextmanager
async def guarded_server(
    context: ssl.SSLContext | None = None, redirect: str = ""
) -> AsyncIterator[str]:
    """Yield a server that requires the token, and then returns 1 or redirects."""

    async def respond(request: web.BaseRequest) -> web.Response:
        if request.headers.getall("Authorization", []) != ["Bearer s3cret"]:
            return web.Response(status=401)
        if redirect:
            return web.Response(status=307, headers={"Location": redirect})
        return web.json_response(vector("1"))

    runner = web.ServerRunner(web.Server(respond))
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()
        yield f"{'https' if context else 'http'}://127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()


async def test_https_server_needs_its_private_ca_and_the_token(tmp_path: Path) -> None:
    for name in ("own", "other"):
        write_certificate(tmp_path, name)
    ca, other_ca = ((tmp_path / f"{n}.pem").read_bytes() for n in ("own", "other"))
    http = HttpMetricsProvider()

    async with guarded_server(server_context(tmp_path, "own")) as address:
        credentials = parse_credentials(ca + b"s3cret")
        assert await http.query(address, "a", credentials) == 1
        assert await http.call_webhook(address, {}, credentials) == ""
        await http.notify(address, {}, credentials)

        with pytest.raises(Unavailable, match="refuses access with status 401"):
            await http.query(address, "a", parse_credentials(ca))
        for untrusting in (TOKEN, parse_credentials(other_ca + b"s3cret")):
            with pytest.raises(Unavailable, match="its certificate is not trusted"):
                await http.query(address, "a", untrusting)


async def test_secret_replaces_the_password_in_an_address() -> None:
    async with guarded_server() as address:
        with_password = address.replace("//", "//ann:old@")

        assert await HttpMetricsProvider().query(with_password, "a", TOKEN) == 1


async def test_credentials_do_not_follow_a_redirect() -> None:
    http = HttpMetricsProvider()
    async with (
        server(200, vector("1")) as (other, requests),
        guarded_server(None, other) as address,
    ):
        assert await http.call_webhook(address, {}, TOKEN) == "status 307"
        for call in (http.query(address, "a", TOKEN), http.notify(address, {}, TOKEN)):
            with pytest.raises(SkepError, match="status 307"):
                await call

    assert requests == []


async def test_token_that_a_server_quotes_stays_out_of_the_message() -> None:
    async with server(400, {"error": "invalid token s3cret"}) as (address, requests):
        with pytest.raises(InvalidArgument, match=r"invalid token \*\*\*$"):
            await HttpMetricsProvider().query(address, "a", TOKEN)

    assert b"\r\nX-Scope-OrgID: shop\r\n" in requests[0]


@pytest.mark.parametrize(
    ("status", "expected"), [(429, Unavailable), (500, Unavailable), (404, InvalidArgument)]
)
async def test_refused_notification_says_whether_to_retry_and_hides_the_path(
    status: int, expected: type[SkepError]
) -> None:
    async with server(status, "") as (address, requests):
        with pytest.raises(expected, match=f"status {status}") as refusal:
            await HttpMetricsProvider().notify(f"{address}/s3cret", {"text": "é"}, NO_CREDENTIALS)

    assert "s3cret" not in refusal.value.message
    assert json.loads(requests[0].partition(b"\r\n\r\n")[2]) == {"text": "é"}
