"""The verifier's way to a provider."""

from __future__ import annotations

import asyncio

import pytest

from manager.access.oidc.id_token_verifier import create_verifier
from skep.api.oidc.discovery import ProviderUnavailable
from skep.api.types.auth.providers import Provider
from skep.process.clock import SystemClock


async def test_keys_are_fetched_through_the_proxy_whose_password_stays_hidden(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    requests = []

    async def refuse(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        requests.append((await reader.readuntil(b"\r\n\r\n")).split()[:2])
        writer.write(b"HTTP/1.1 407 Denied\r\nContent-Length: 0\r\n\r\n")
        writer.close()

    provider = Provider(Name="corp", Issuer="https://sso.invalid", ClientID="skep")
    async with await asyncio.start_server(refuse, "127.0.0.1") as proxy:
        port = proxy.sockets[0].getsockname()[1]
        monkeypatch.setenv("HTTPS_PROXY", f"http://ann:hunter2@127.0.0.1:{port}")
        monkeypatch.setenv("NO_PROXY", "other.invalid")
        with pytest.raises(
            ProviderUnavailable, match="the proxy answered with status 407"
        ) as error:
            await create_verifier(SystemClock()).verify("token", provider)

    assert requests == [[b"CONNECT", b"sso.invalid:443"]]
    assert "hunter2" not in error.value.message
