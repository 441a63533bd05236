"""`ADD`, Prometheus and webhooks reach servers as Go's HTTP client does."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from engine.builder.plan.steps import RemoteFile
from engine.builder.sources.http_download import HttpDownloader
from engine.builder.sources.source_cache import SourceCache
from manager.outbound import http_client
from skep.process.clock import SystemClock
from tests.support.certificates import make_certificates

TARGET = "/file?signature=a%2Fb%3Ac"


@pytest.fixture
async def url(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[str]:
    """Yield the URL of a TLS server that echoes the path; only its intermediate CA is trusted."""

    async def echo(request: web.BaseRequest) -> web.Response:
        return web.Response(text=request.raw_path)

    keys = make_certificates(tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(keys / "issuing.pem"))
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(keys / "below.pem", keys / "below-key.pem")
    server = RawTestServer(echo, host="127.0.0.1")
    await server.start_server(ssl=context)
    http_client._create_ssl_context.cache_clear()
    yield f"https://127.0.0.1:{server.port}{TARGET}"
    http_client._create_ssl_context.cache_clear()
    await server.close()


async def test_download_trusts_an_intermediate_ca(url: str, tmp_path: Path) -> None:
    cache = SourceCache(tmp_path / "cache", SystemClock())

    source = await HttpDownloader(cache).acquire(RemoteFile(url), lambda *_: None)

    assert (source.tree.root / "file").read_text() == TARGET
    cache.close()


async def test_manager_trusts_an_intermediate_ca_and_keeps_escapes(url: str) -> None:
    response = await http_client.request("GET", url, None, 60)

    assert (response.status, response.body) == (200, TARGET.encode())
