"""External CAs over cfssl's HTTP API: signing, and validation of their responses."""

from __future__ import annotations

import asyncio
import ssl
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace as replace_roots
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from typing import Any

import pytest
import pytest_asyncio
from aiohttp import web
from msgspec.structs import replace

from manager.ca.core.signer import SigningCa
from manager.ca.dates import RedatedCredentials
from manager.ca.external_issuer import CfsslIssuer, ExternalIssuerFailed
from manager.ca.issuer import RootKeyPair
from manager.ca.local_issuer import LocalIssuer
from manager.state.objects.cluster import Cluster, RootCA
from skep.api.types.swarm import CAConfig, ExternalCA, SwarmSpec
from skep.pki.certificates import (
    CertificateRole,
    Identity,
    is_issued_by,
    is_valid_at,
    load_certificate,
    new_csr,
    parse_identity,
)
from skep.pki.channels import Credentials
from skep.pki.keys import key_to_pem, new_key
from skep.pki.ssl_context import load_credentials
from tests.fakes.clock import FakeClock

MANAGER = Identity("node1", CertificateRole.MANAGER, "cluster1")
LOCALHOST = Identity("localhost", CertificateRole.MANAGER, "cluster1")
VALIDITY_NS = 24 * 3600 * 10**9
Responder = Callable[[dict[str, Any]], Awaitable[web.Response]]


class FakeCfssl:
    """A cfssl server; a test replaces `respond` to change its responses."""

    def __init__(self) -> None:
        self.issuer = LocalIssuer()
        self.root = self.issuer.new_root()
        self.respond: Responder = self.sign
        self.sign_requests: list[dict[str, Any]] = []
        self.url = ""

    async def handle(self, request: web.Request) -> web.Response:
        """Record a request, and respond to it."""
        sign_request = await request.json()
        self.sign_requests.append(sign_request)
        return await self.respond(sign_request)

    async def sign(self, sign_request: dict[str, Any]) -> web.Response:
        """Sign the certificate as requested."""
        return certificate_response(self.issue(sign_request, signing_root=self.root))

    def issue(self, sign_request: dict[str, Any], signing_root: RootKeyPair) -> str:
        """Return the requested certificate, signed by `signing_root`."""
        subject = sign_request["subject"]
        names = subject["names"][0]
        identity = Identity(subject["CN"], CertificateRole(names["OU"]), names["O"])
        request = sign_request["certificate_request"].encode()
        return self.issuer.issue(
            SigningCa(signing_root.certificate, signing_root.key), request, identity, VALIDITY_NS
        ).decode()

    def external_cas(self) -> list[ExternalCA]:
        """Return this CA as the swarm's spec lists it."""
        return [ExternalCA(Protocol="cfssl", URL=self.url, CACert=self.root.certificate)]


def certificate_response(certificate: str) -> web.Response:
    """Return cfssl's response with a certificate."""
    return web.json_response(
        {"success": True, "result": {"certificate": certificate}, "errors": [], "messages": []}
    )


@pytest_asyncio.fixture
async def cfssl() -> AsyncIterator[FakeCfssl]:
    """Yield a cfssl server without TLS."""
    ca = FakeCfssl()
    app = web.Application()
    app.router.add_post("/api/v1/cfssl/sign", ca.handle)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    ca.url = f"http://127.0.0.1:{runner.addresses[0][1]}/api/v1/cfssl/sign"
    yield ca
    await runner.cleanup()


def new_issuer(credentials: Credentials | None = None, timeout_s: float = 5) -> CfsslIssuer:
    """Return the manager's client for external CAs."""
    return CfsslIssuer(lambda: credentials, timeout_s)


async def request_certificate(cfssl: FakeCfssl) -> bytes:
    """Request a manager's certificate."""
    request = new_csr(new_key())
    return await new_issuer().issue(cfssl.external_cas(), cfssl.root.certificate, request, MANAGER)


async def test_certificate_is_signed_as_requested(cfssl: FakeCfssl) -> None:
    certificate = load_certificate(await request_certificate(cfssl))

    assert parse_identity(certificate) == MANAGER
    assert is_issued_by(certificate, load_certificate(cfssl.root.certificate.encode()))
    assert cfssl.sign_requests[0]["hosts"] == ["swarm-manager", "node1"]


async def test_error_contains_the_cas_message(cfssl: FakeCfssl) -> None:
    async def refuse(_: dict[str, Any]) -> web.Response:
        errors = [{"code": 5200, "message": "policy violation"}]
        return web.json_response({"success": False, "errors": errors}, status=400)

    cfssl.respond = refuse

    with pytest.raises(ExternalIssuerFailed, match=r"policy violation \(code 5200\)") as raised:
        await request_certificate(cfssl)
    assert cfssl.url in raised.value.message


@pytest.mark.parametrize(
    "body", [b"", b"<html>", b"[]", b'{"success": true}', b"{" * 100_000, b"\xff" * 3_000_000]
)
async def test_malformed_response_is_rejected(cfssl: FakeCfssl, body: bytes) -> None:
    async def send_garbage(_: dict[str, Any]) -> web.Response:
        return web.Response(body=body, status=200)

    cfssl.respond = send_garbage

    with pytest.raises(ExternalIssuerFailed):
        await request_certificate(cfssl)


async def test_certificate_by_another_root_is_refused(cfssl: FakeCfssl) -> None:
    other = cfssl.issuer.new_root()
    cfssl.respond = tampering_responder(cfssl, signing_root=other)

    with pytest.raises(ExternalIssuerFailed, match="not signed by the cluster's root"):
        await request_certificate(cfssl)


def tampering_responder(cfssl: FakeCfssl, signing_root: RootKeyPair, **changes: Any) -> Responder:
    """Return a responder that alters the request before signing it."""

    async def respond(sign_request: dict[str, Any]) -> web.Response:
        return certificate_response(cfssl.issue({**sign_request, **changes}, signing_root))

    return respond


async def test_certificate_for_another_key_is_refused(cfssl: FakeCfssl) -> None:
    request = new_csr(new_key()).decode()
    cfssl.respond = tampering_responder(cfssl, cfssl.root, certificate_request=request)

    with pytest.raises(ExternalIssuerFailed, match="for another key"):
        await request_certificate(cfssl)


async def test_certificate_for_another_subject_is_refused(cfssl: FakeCfssl) -> None:
    subject = {"CN": "node2", "names": [{"OU": "swarm-manager", "O": "cluster1"}]}
    cfssl.respond = tampering_responder(cfssl, cfssl.root, subject=subject)

    with pytest.raises(ExternalIssuerFailed, match="for another subject"):
        await request_certificate(cfssl)


async def test_next_ca_is_tried_when_one_fails(cfssl: FakeCfssl, unused_tcp_port: int) -> None:
    dead = ExternalCA(URL=f"http://127.0.0.1:{unused_tcp_port}/sign")

    chain = await new_issuer().issue(
        [dead, *cfssl.external_cas()], cfssl.root.certificate, new_csr(new_key()), MANAGER
    )

    assert parse_identity(load_certificate(chain)) == MANAGER


async def test_unresponsive_ca_times_out(cfssl: FakeCfssl) -> None:
    released = asyncio.Event()

    async def wait(_: dict[str, Any]) -> web.Response:
        await released.wait()
        return web.Response()

    cfssl.respond = wait

    with pytest.raises(ExternalIssuerFailed, match="no response in time"):
        await new_issuer(timeout_s=0.2).issue(
            cfssl.external_cas(), cfssl.root.certificate, new_csr(new_key()), MANAGER
        )
    released.set()


async def test_redirects_are_not_followed(cfssl: FakeCfssl) -> None:
    """A request for a manager's certificate must go only to the configured URL."""

    async def redirect(_: dict[str, Any]) -> web.Response:
        return web.Response(status=307, headers={"Location": cfssl.url})

    cfssl.respond = redirect

    with pytest.raises(ExternalIssuerFailed, match="HTTP 307"):
        await request_certificate(cfssl)
    assert len(cfssl.sign_requests) == 1


async def test_empty_ca_list_is_reported() -> None:
    with pytest.raises(ExternalIssuerFailed, match="there is none"):
        await new_issuer().issue([], "", new_csr(new_key()), MANAGER)


@pytest.mark.parametrize("url", ["nonsense", "ftp://127.0.0.1/x", "http://"])
async def test_invalid_url_is_reported(cfssl: FakeCfssl, url: str) -> None:
    broken = [replace(ca, URL=url) for ca in cfssl.external_cas()]

    with pytest.raises(ExternalIssuerFailed):
        await new_issuer().issue(broken, cfssl.root.certificate, new_csr(new_key()), MANAGER)


async def test_new_root_is_cross_signed_by_external_ca(cfssl: FakeCfssl) -> None:
    new = cfssl.issuer.new_root()

    async def cross_sign(sign_request: dict[str, Any]) -> web.Response:
        assert sign_request["profile"] == "CA"
        return certificate_response(
            cfssl.issuer.cross_sign(sign_request["certificate_request"], cfssl.root)
        )

    cfssl.respond = cross_sign
    old = RootCA(certificate=cfssl.root.certificate)

    cross_signed = await new_issuer().cross_sign(cfssl.external_cas(), new.certificate, old)

    intermediate = load_certificate(cross_signed.encode())
    assert is_issued_by(intermediate, load_certificate(cfssl.root.certificate.encode()))
    assert load_certificate(new.certificate.encode()).public_key() == intermediate.public_key()


async def test_cross_signature_of_another_root_is_rejected(cfssl: FakeCfssl) -> None:
    async def other(_: dict[str, Any]) -> web.Response:
        return certificate_response(
            cfssl.issuer.cross_sign(cfssl.issuer.new_root().certificate, cfssl.root)
        )

    cfssl.respond = other
    old = RootCA(certificate=cfssl.root.certificate)

    with pytest.raises(ExternalIssuerFailed, match="not for the new root"):
        await new_issuer().cross_sign(
            cfssl.external_cas(), cfssl.issuer.new_root().certificate, old
        )


async def test_manager_presents_client_certificate_for_mutual_tls(cfssl: FakeCfssl) -> None:
    issuer, root = cfssl.issuer, cfssl.root
    manager_credentials = issue_credentials(issuer, root, MANAGER)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cadata=root.certificate)
    context.verify_mode = ssl.CERT_REQUIRED
    load_credentials(context, issue_credentials(issuer, root, LOCALHOST))
    async with serve_with_tls(cfssl, context) as external_cas:
        request = new_csr(new_key())

        chain = await new_issuer(manager_credentials).issue(
            external_cas, root.certificate, request, MANAGER
        )
        with pytest.raises(ExternalIssuerFailed, match=r"(?i)certificate"):
            await new_issuer(None).issue(external_cas, root.certificate, request, MANAGER)

    assert issuer.has_issued(root.certificate, chain)


async def test_ca_server_is_trusted_through_intermediate_certificate(cfssl: FakeCfssl) -> None:
    """The manager does not need the root of that chain."""
    issuer, root = cfssl.issuer, cfssl.root
    issuing = issuer.cross_sign(root.certificate, issuer.new_root())
    manager_credentials = replace_roots(
        issue_credentials(issuer, root, MANAGER), roots=issuing.encode()
    )
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    load_credentials(context, issue_credentials(issuer, root, LOCALHOST))
    async with serve_with_tls(cfssl, context) as external_cas:
        request = new_csr(new_key())

        chain = await new_issuer(manager_credentials).issue(
            external_cas, root.certificate, request, MANAGER
        )

    assert issuer.has_issued(root.certificate, chain)


@asynccontextmanager
async def serve_with_tls(
    cfssl: FakeCfssl, context: ssl.SSLContext
) -> AsyncIterator[list[ExternalCA]]:
    """Serve the CA over TLS, and yield it as the swarm's spec lists it."""
    app = web.Application()
    app.router.add_post("/sign", cfssl.handle)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()
    try:
        yield [ExternalCA(URL=f"https://localhost:{runner.addresses[0][1]}/sign")]
    finally:
        await runner.cleanup()


def issue_credentials(issuer: LocalIssuer, root: RootKeyPair, identity: Identity) -> Credentials:
    """Return the credentials of a node with this identity."""
    key = new_key()
    signer = SigningCa(root.certificate, root.key)
    chain = issuer.issue(signer, new_csr(key), identity, VALIDITY_NS)
    return Credentials(root.certificate.encode(), chain, key_to_pem(key))


async def test_manager_without_the_roots_key_gets_a_copy_of_its_expired_certificate(
    cfssl: FakeCfssl,
) -> None:
    key, root, clock = new_key(), cfssl.root, FakeClock(time.time_ns())
    earlier = LocalIssuer(lambda: datetime.now(UTC) - timedelta(days=365))
    chain = earlier.issue(SigningCa(root.certificate, root.key), new_csr(key), MANAGER, VALIDITY_NS)
    stored = Credentials(root.certificate.encode(), chain, key_to_pem(key))
    spec = SwarmSpec(CAConfig=CAConfig(ExternalCAs=cfssl.external_cas()))
    view = SimpleNamespace(
        clusters=[Cluster(id="cluster1", spec=spec, root=RootCA(certificate=root.certificate))]
    )
    redated = RedatedCredentials(LocalIssuer(), new_issuer(stored), clock)

    async def refuse(_request: dict[str, Any]) -> web.Response:
        return web.Response(status=401)

    cfssl.respond = refuse
    assert [await redated.choose(view, stored) for _ in range(2)] == [stored, stored]
    cfssl.respond = cfssl.sign
    clock.advance(30)
    copy = await redated.choose(view, stored)

    leaf = load_certificate(copy.chain)
    assert is_valid_at(leaf, datetime.now(UTC))
    assert (parse_identity(leaf), leaf.public_key()) == (MANAGER, key.public_key())
    assert await redated.choose(view, stored) is copy
    assert len(cfssl.sign_requests) == 2
