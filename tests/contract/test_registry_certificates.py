"""Registries with private CAs and client certificates in certs.d."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import pytest_asyncio
from aiohttp import ClientConnectorCertificateError, ClientSession, web

from engine.settings import LiveSettings, Settings
from skep.api.outbound.certs_directory import CertsDirectory, UnusableCertificate
from skep.api.references import parse_normalized
from skep.registry.client import HttpRegistry
from skep.registry.core.errors import RegistryUnreachable
from tests.support.certificates import create_context, make_certificates

MANIFEST = b'{"schemaVersion":2}'


@pytest.fixture(scope="module")
def keys(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a directory with a CA, and keys for a server and a client."""
    return make_certificates(tmp_path_factory.mktemp("keys"))


@pytest.fixture
def certs_d(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return an empty certs.d that the client reads."""
    monkeypatch.setattr("skep.registry.session.CERTS_DIRECTORIES", (tmp_path,))
    return tmp_path


@asynccontextmanager
async def serve(context: ssl.SSLContext) -> AsyncIterator[str]:
    """Run a registry with this TLS while the block runs; yield its host and port."""

    async def manifest(_: web.Request) -> web.Response:
        return web.Response(body=MANIFEST)

    app = web.Application()
    app.router.add_get("/v2/x/manifests/latest", manifest)
    runner = web.AppRunner(app)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context)
    await site.start()
    try:
        yield f"127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()


@pytest_asyncio.fixture
async def host(keys: Path) -> AsyncIterator[str]:
    """Yield a registry that requires a client certificate from the CA."""
    context = create_context(keys / "ca.pem", ssl.Purpose.CLIENT_AUTH)
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_cert_chain(keys / "server.pem", keys / "server-key.pem")
    async with serve(context) as address:
        yield address


def install_keys(directory: Path, keys: Path, *names: tuple[str, str]) -> None:
    """Copy keys into a host's directory, under other names."""
    directory.mkdir(exist_ok=True)
    for source, target in names:
        (directory / target).write_bytes((keys / source).read_bytes())


async def test_client_certificate_is_presented_once_installed(
    host: str, keys: Path, certs_d: Path
) -> None:
    """A new certificate is used without a restart."""
    client = HttpRegistry(LiveSettings(Settings()))
    name = parse_normalized(f"{host}/x:latest")
    with pytest.raises(RegistryUnreachable):
        await client.manifest(name, None)

    install_keys(certs_d / host, keys, ("client.pem", "me.cert"), ("client-key.pem", "me.key"))
    manifest = await client.manifest(name, None)
    await client.close()

    assert manifest.document == MANIFEST


async def test_ca_is_trusted_only_for_its_host(host: str, keys: Path, tmp_path: Path) -> None:
    """The CA is added to the system's CAs, and only for that host."""
    install_keys(tmp_path / host, keys, ("ca.pem", "ca.crt"))
    certificates = CertsDirectory([tmp_path])

    context = await certificates.context_for(host, verify=True)

    assert isinstance(context, ssl.SSLContext)
    assert context.verify_mode == ssl.CERT_REQUIRED
    subjects = [certificate["subject"] for certificate in context.get_ca_certs()]
    assert ((("commonName", "ca"),),) in subjects
    assert await certificates.context_for(host, verify=True) is context
    other = await certificates.context_for("other:5000", verify=True)
    assert subjects != [certificate["subject"] for certificate in other.get_ca_certs()]
    assert await certificates.context_for("another", verify=True) is other
    assert (await certificates.context_for("..", verify=False)).verify_mode == ssl.CERT_NONE


@pytest.mark.parametrize("trusted", ["issuing.pem", "below.pem"])
async def test_partial_chain_is_trusted(keys: Path, tmp_path: Path, trusted: str) -> None:
    """An intermediate CA without its root suffices, as does the registry's own certificate.

    Other files without a certificate are ignored.
    """
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(keys / "below.pem", keys / "below-key.pem")
    async with serve(context) as address:
        install_keys(tmp_path / address, keys, (trusted, "ca.crt"), ("ext", "a.crt"))
        (tmp_path / address / "empty.crt").touch()
        tls = await CertsDirectory([tmp_path]).context_for(address, verify=True)
        default_tls = await CertsDirectory([]).context_for(address, verify=True)
        url = f"https://{address}/v2/x/manifests/latest"

        async with ClientSession() as session:
            async with session.get(url, ssl=tls) as response:
                assert await response.read() == MANIFEST
            with pytest.raises(ClientConnectorCertificateError):
                await session.get(url, ssl=default_tls)


async def test_broken_certificate_in_bundle_is_skipped(keys: Path, tmp_path: Path) -> None:
    (tmp_path / "host").mkdir()
    broken = b"-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n"
    bundle = broken + b"words\n" + (keys / "ca.pem").read_bytes()
    (tmp_path / "host" / "ca.crt").write_bytes(bundle)

    context = await CertsDirectory([tmp_path]).context_for("host", verify=True)

    assert ((("commonName", "ca"),),) in [
        certificate["subject"] for certificate in context.get_ca_certs()
    ]


@pytest.mark.parametrize(
    ("names", "message"),
    [
        ([("client.pem", "me.cert")], "missing key me.key for client certificate me.cert. CA"),
        ([("client-key.pem", "me.key")], "missing client certificate me.cert for key me.key"),
    ],
)
async def test_incomplete_key_pair_is_reported(
    keys: Path, tmp_path: Path, names: list[tuple[str, str]], message: str
) -> None:
    """The messages are Docker's."""
    install_keys(tmp_path / "host", keys, *names)

    with pytest.raises(UnusableCertificate, match=message):
        await CertsDirectory([tmp_path]).context_for("host", verify=True)
