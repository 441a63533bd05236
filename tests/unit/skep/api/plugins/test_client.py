"""Plugins are found as Docker finds them, and no error quotes a response."""

from __future__ import annotations

import json
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from msgspec import Struct

from skep.api.outbound.tls import allow_partial_chain
from skep.api.plugins.client import PluginClient
from skep.api.plugins.discovery import PluginDirectories, PluginError
from tests.support.certificates import create_context, make_certificates
from tests.support.secret_plugin import run_plugin


class Request(Struct):
    """The part of a request that the test plugin reads."""

    SecretLabels: dict[str, str]


async def call(
    root: Path, capability: str = "secretprovider", mode: str = "", timeout_s: float = 30
) -> bytes:
    directories = PluginDirectories(root / "run", (root / "etc", root / "lib"))
    client = PluginClient("k", capability, directories, timeout_s)
    return await client.call("SecretProvider.GetSecret", Request({"mode": mode}), bytes)


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


@asynccontextmanager
async def serve_tcp(context: ssl.SSLContext | None = None) -> AsyncIterator[int]:
    async def answer(_: web.BaseRequest) -> web.Response:
        return web.json_response({"implements": ["secretprovider"], "Err": None})

    server = RawTestServer(answer)
    await server.start_server(ssl=context)
    try:
        assert server.port is not None
        yield server.port
    finally:
        await server.close()


@pytest.mark.parametrize(
    ("socket", "spec", "text"),
    [
        ("run/k.sock", "etc/k.spec", "a socket wins"),
        ("run/k/k.sock", "etc/other.spec", ""),
        ("s", "etc/k.spec", "unix://{}\n"),
        ("s", "lib/k/k.json", '{{"Name": "k", "Addr": "unix://{}"}}'),
    ],
)
async def test_plugin_is_found_by_socket_or_spec_file(
    tmp_path: Path, socket: str, spec: str, text: str
) -> None:
    write(tmp_path / spec, text.format(tmp_path / socket))

    with run_plugin(tmp_path / socket, tmp_path / "journal"):
        assert "Value" in json.loads(await call(tmp_path))


@pytest.mark.parametrize(
    ("spec", "text", "reason"),
    [
        ("run/k.sock", "", "plugin not found"),
        ("etc/k.spec", "hunter2", "must begin with one of unix://"),
        ("etc/k.json", '{"Addr": hunter2', "not a valid spec file"),
        ("etc/k.spec", "tcp://user:hunter2@[", "invalid address"),
    ],
)
async def test_missing_or_invalid_spec_is_explained(
    tmp_path: Path, spec: str, text: str, reason: str
) -> None:
    write(tmp_path / spec, text)

    with pytest.raises(PluginError, match=reason) as raised:
        await call(tmp_path)

    assert "hunter2" not in raised.value.message


async def test_plugin_of_another_kind_is_not_called(tmp_path: Path) -> None:
    with run_plugin(tmp_path / "run/k.sock", tmp_path / "journal") as plugin:
        with pytest.raises(PluginError, match="does not implement VolumeDriver"):
            await call(tmp_path, "VolumeDriver")

        assert plugin.requests == []


async def test_call_has_a_timeout(tmp_path: Path) -> None:
    with (
        run_plugin(tmp_path / "run/k.sock", tmp_path / "journal"),
        pytest.raises(PluginError, match=r"no response within 0\.1 s"),
    ):
        await call(tmp_path, mode="hang", timeout_s=0.1)


async def test_plugin_on_a_tcp_port_is_called(tmp_path: Path) -> None:
    async with serve_tcp() as port:
        write(tmp_path / "etc/k.spec", f"tcp://127.0.0.1:{port}")

        assert await call(tmp_path)


async def test_certificate_of_a_plugin_is_verified(tmp_path: Path) -> None:
    ca = str(make_certificates(tmp_path) / "ca.pem")
    context = create_context(ca, ssl.Purpose.CLIENT_AUTH)
    allow_partial_chain(context)
    context.load_cert_chain(tmp_path / "server.pem", tmp_path / "server-key.pem")
    context.verify_mode = ssl.CERT_REQUIRED
    async with serve_tcp(context) as port:

        def configure(**settings: object) -> None:
            tls = {
                "CertFile": f"{tmp_path}/client.pem",
                "KeyFile": f"{tmp_path}/client-key.pem",
                **settings,
            }
            spec = {"Addr": f"https://127.0.0.1:{port}", "TLSConfig": tls}
            write(tmp_path / "etc/k.json", json.dumps(spec))

        configure()
        with pytest.raises(PluginError, match="TLS handshake failed"):
            await call(tmp_path)
        configure(CAFile=ca)
        assert await call(tmp_path)
        configure(InsecureSkipVerify=True)
        assert await call(tmp_path)
