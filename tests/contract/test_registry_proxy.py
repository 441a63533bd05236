"""Registry requests use HTTP_PROXY and HTTPS_PROXY as Go programs do."""

from __future__ import annotations

import asyncio
import base64
import ssl
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import pytest_asyncio

from engine.settings import LiveSettings, Settings
from skep.api.errors import SkepError
from skep.api.references import parse_normalized
from skep.api.types.registry import AuthConfig
from skep.registry.client import HttpRegistry
from tests.fakes.token_server import TokenRegistry, serve_tokens
from tests.support.certificates import make_certificates

MANIFEST = b'{"schemaVersion":2}'


@pytest.fixture(autouse=True)
def environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[pytest.MonkeyPatch]:
    """Clear the proxy variables, and set a .netrc that matches every host."""
    for name in ("HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.lower(), raising=False)
    (tmp_path / ".netrc").write_text("default login bob password stranger\n")
    monkeypatch.setenv("NETRC", str(tmp_path / ".netrc"))
    return monkeypatch


@pytest_asyncio.fixture
async def proxy() -> AsyncIterator[TokenRegistry]:
    """Yield a proxy that responds for every host itself."""
    async with serve_tokens("ann", "pw") as server:
        server.allows_anonymous = True
        server.responses = {"/v2/x/manifests/latest": MANIFEST}
        yield server


async def fetch_manifest(host: str, auth: AuthConfig | None = None) -> bytes:
    """Fetch the manifest of the image x from an insecure registry, with a new client."""
    client = HttpRegistry(LiveSettings(Settings(insecure_registries=(host,))))
    try:
        return (await client.manifest(parse_normalized(f"{host}/x:latest"), auth)).document
    finally:
        await client.close()


async def test_loopback_registry_bypasses_proxy(
    proxy: TokenRegistry, environment: pytest.MonkeyPatch
) -> None:
    """Loopback names and addresses bypass the proxy even without NO_PROXY."""
    for name in ("HTTP_PROXY", "HTTPS_PROXY"):
        environment.setenv(name, f"http://{proxy.host}")
    async with serve_tokens("ann", "pw") as server:
        server.responses = {"/v2/x/manifests/latest": MANIFEST}
        port = server.host.partition(":")[2]

        for host in (server.host, f"localhost:{port}"):
            assert await fetch_manifest(host, AuthConfig(username="ann", password="pw")) == MANIFEST

    assert not proxy.requests


async def test_remote_registry_uses_proxy(
    proxy: TokenRegistry, environment: pytest.MonkeyPatch
) -> None:
    """The proxy gets the credentials from its URL, and none from .netrc."""
    environment.setenv("HTTPS_PROXY", "http://127.0.0.1:1")
    environment.setenv("HTTP_PROXY", f"http://me:secret@{proxy.host}")

    assert await fetch_manifest("registry.invalid:5000") == MANIFEST

    assert [path for path, _ in proxy.requests] == ["/v2/x/manifests/latest"]
    assert "Basic " + base64.b64encode(b"me:secret").decode() == proxy.proxy_authorization
    assert [authorization for _, authorization in proxy.requests] == [""]


async def test_tls_goes_through_a_tunnel(environment: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The proxy gets its credentials with CONNECT; the registry does not see them."""
    keys = make_certificates(tmp_path)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(keys / "server.pem", keys / "server-key.pem")
    async with serve_tokens("ann", "pw", context) as server, tunnel(server.host) as proxy:
        server.responses = {"/v2/x/manifests/latest": MANIFEST}
        server.allows_anonymous = True
        environment.setenv("HTTPS_PROXY", f"http://me:secret@{proxy.host}")

        assert await fetch_manifest("registry.invalid:5000") == MANIFEST

    assert b"CONNECT registry.invalid:5000 HTTP/1.1" in proxy.heads[0]
    assert base64.b64encode(b"me:secret") in proxy.heads[0]
    assert server.proxy_authorization == ""


@dataclass
class Tunnel:
    """A CONNECT proxy that tunnels every request to one server."""

    target: str
    host: str = ""
    heads: list[bytes] = field(default_factory=list)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Open one tunnel."""
        self.heads.append(await reader.readuntil(b"\r\n\r\n"))
        address, _, port = self.target.partition(":")
        upstream, out = await asyncio.open_connection(address, int(port))
        writer.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
        await asyncio.gather(_copy(reader, out), _copy(upstream, writer))


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with suppress(OSError):
        while data := await reader.read(65536):
            writer.write(data)
    writer.close()


@asynccontextmanager
async def tunnel(target: str) -> AsyncIterator[Tunnel]:
    """Run a proxy while the block runs."""
    proxy = Tunnel(target)
    server = await asyncio.start_server(proxy.serve, "127.0.0.1", 0)
    proxy.host = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
    try:
        yield proxy
    finally:
        server.close()


@pytest.mark.parametrize(
    ("address", "message"),
    [
        ("http://me:secret@127.0.0.1:1", "proxyconnect tcp: dial tcp 127.0.0.1:1: connect: "),
        ("socks5://me:secret@127.0.0.1:1", "socks5 proxies are not supported"),
    ],
)
async def test_a_proxy_that_fails_is_named_without_its_password(
    environment: pytest.MonkeyPatch, address: str, message: str
) -> None:
    environment.setenv("HTTP_PROXY", address)
    environment.setenv("HTTPS_PROXY", address)

    with pytest.raises(SkepError, match=message) as caught:
        await fetch_manifest("registry.invalid:5000")

    assert "secret" not in str(caught.value)


async def test_a_proxy_that_refuses_is_named_without_its_password(
    proxy: TokenRegistry, environment: pytest.MonkeyPatch
) -> None:
    """The fake proxy does not support CONNECT."""
    environment.setenv("HTTPS_PROXY", f"http://me:secret@{proxy.host}")
    client = HttpRegistry(LiveSettings(Settings()))

    with pytest.raises(SkepError, match="the proxy answered 404") as caught:
        await client.manifest(parse_normalized("registry.invalid/x:latest"), None)

    await client.close()
    assert "secret" not in str(caught.value)
