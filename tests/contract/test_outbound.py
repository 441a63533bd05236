"""Each feature that calls out works where a proxy is the only way out, and sees its errors.

The servers have a name that only the proxy resolves. Their CA has no key usage, as one from
`openssl req -x509`, which Python 3.13 rejects by default.
"""

from __future__ import annotations

import asyncio
import json
import socket
import ssl
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import mkdtemp
from urllib.parse import urlsplit

import pytest
from msgspec.structs import replace

from engine.builder.plan.steps import RemoteFile
from engine.builder.sources import git
from engine.builder.sources.http_download import HttpDownloader
from engine.builder.sources.source_cache import SourceCache
from engine.images import import_
from engine.settings import LiveSettings, Settings
from manager.access.oidc.id_token_verifier import create_verifier
from manager.ca import external_issuer
from manager.gateway.acme_client import AcmeClient
from manager.gateway.acme_session import generate_account
from manager.gateway.core.acme_settings import AcmeSettings
from manager.gateway.core.orders import AcmeError
from manager.outbound import http_client
from manager.outbound.credentials import NO_CREDENTIALS
from manager.outbound.http_metrics_provider import HttpMetricsProvider
from skep.api.errors import InvalidArgument, NotFound, SkepError, Unavailable
from skep.api.oidc.client import ProviderClient
from skep.api.oidc.discovery import ProviderUnavailable
from skep.api.outbound import route
from skep.api.references import parse_normalized
from skep.api.types.auth.providers import LoginProvider, Provider
from skep.api.types.registry import AuthConfig
from skep.process.clock import SystemClock
from skep.registry.client import HttpRegistry
from skep.registry.core.errors import RegistryBusy, RegistryUnreachable
from skep.signatures.core.errors import VerificationUnavailable
from skep.signatures.keyless.tuf_cache import fetch_trusted_root
from skep.signatures.repository import RegistryRepository
from skep.vault.client import VaultClient
from skep.vault.errors import VaultUnavailable
from tests.fakes.egress_proxy import (
    HIDDEN_HOST,
    Answer,
    EgressProxy,
    run_egress_proxy,
    serve_answers,
)
from tests.fakes.id_tokens import generate_key, sign_id_token
from tests.fakes.web_certificates import make_certificate
from tests.support.private_sigstore import serve_tuf

CA = make_certificate("corp", is_authority=True)
SERVER = make_certificate(HIDDEN_HOST, "127.0.0.1", issuer=CA)
MANIFEST = b'{"schemaVersion":2}'
COMMIT = "a" * 40
PAGE = b"<!DOCTYPE html><html><body>Access denied</body></html>"
FOREIGN_ANSWERS = {
    "404": Answer(404, b"404 page not found\n", "text/plain"),
    "404 in JSON": Answer(404, b'{"error": "no route"}'),
    "429": Answer(429, b"Too Many Requests", "text/plain"),
    "403 page": Answer(403, PAGE, "text/html"),
    "200 page": Answer(200, PAGE, "text/html"),
    "407": Answer(407),
}


@dataclass
class Server:
    """The server behind the proxy."""

    directory: Path
    url: str = ""
    answers: dict[str, Answer] = field(default_factory=dict)

    @property
    def host(self) -> str:
        return urlsplit(self.url).netloc

    def add(self, path: str, document: object, **headers: str) -> None:
        self.answers[path] = Answer(200, json.dumps(document).encode(), headers=headers)

    def respond(self, path: str) -> Answer:
        return self.answers.get(path, Answer(404))


@pytest.fixture(autouse=True)
def proxy(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[EgressProxy]:
    """Yield a proxy, which is set as the daemon sets it. The system trusts only `CA`."""
    for name in ("http_proxy", "https_proxy", "no_proxy", "all_proxy", "NO_PROXY", "ALL_PROXY"):
        monkeypatch.delenv(name, raising=False)
    (tmp_path / "ca.pem").write_bytes(CA.chain)
    for name in ("SSL_CERT_FILE", "GIT_SSL_CAINFO", "REQUESTS_CA_BUNDLE"):
        monkeypatch.setenv(name, str(tmp_path / "ca.pem"))
    monkeypatch.setattr(route, "reachability_cache", route.ReachabilityCache())
    monkeypatch.setattr("skep.registry.core.retry._BACKOFF_S", (0,))
    http_client._create_ssl_context.cache_clear()
    with run_egress_proxy() as proxy:
        monkeypatch.setenv("HTTP_PROXY", proxy.url)
        monkeypatch.setenv("HTTPS_PROXY", proxy.url)
        yield proxy
    http_client._create_ssl_context.cache_clear()


@pytest.fixture(autouse=True)
def addresses(monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """Replace the resolver: this machine knows only the names in the returned table."""
    known, resolve = {"127.0.0.1": "127.0.0.1"}, socket.getaddrinfo

    def getaddrinfo(host, *args, **kwargs):
        if host not in known:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return resolve(known[host], *args, **kwargs)

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    return known


def create_server_context(directory: Path) -> ssl.SSLContext:
    (directory / "server.pem").write_bytes(SERVER.pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "server.pem")
    return context


@pytest.fixture
def server(scheme: str, tmp_path: Path) -> Iterator[Server]:
    server = Server(tmp_path)
    tls = create_server_context(tmp_path) if scheme == "https" else None
    with serve_answers(server.respond, tls) as port:
        server.url = f"{scheme}://{HIDDEN_HOST}:{port}"
        yield server


async def use_registry(server: Server, operation):
    server.add("/v2/", {})
    server.answers["/v2/x/manifests/latest"] = Answer(200, MANIFEST)
    insecure = (server.host,) if server.url.startswith("http:") else ()
    client = HttpRegistry(LiveSettings(Settings(insecure_registries=insecure)))
    try:
        return await operation(client, parse_normalized(f"{server.host}/x:latest"))
    finally:
        await client.close()


async def pull(server: Server) -> None:
    fetched = await use_registry(server, lambda client, image: client.manifest(image, None))
    assert fetched.document == MANIFEST


async def find_no_signature(server: Server) -> None:
    def read(client, image):
        repository = RegistryRepository(client, image, None)
        return repository.read("manifests/sha256-a.sig", accept="*/*", max_bytes=999)

    assert await use_registry(server, read) is None


async def log_in_to_registry(server: Server) -> None:
    auth = AuthConfig(username="ann", password="pw", serveraddress=server.host)
    assert await use_registry(server, lambda client, _: client.login(auth)) == ""


async def add_url(server: Server) -> None:
    server.add("/file", "content")
    cache = SourceCache(server.directory / "cache", SystemClock())
    try:
        source = await HttpDownloader(cache).acquire(
            RemoteFile(f"{server.url}/file"), lambda *_: None
        )
        assert (source.tree.root / "file").read_text() == '"content"'
    finally:
        cache.close()


class SilentProgress:
    """Discards the progress of an import."""

    def report_message(self, *_: object) -> None: ...
    def report_bytes(self, *_: object) -> None: ...


async def import_from_url(server: Server) -> None:
    server.add("/file", "content")
    url = f"{server.url}/file"
    chunks = [chunk async for chunk in import_._download(url, url, SilentProgress(), 999)]
    assert b"".join(chunks) == b'"content"'


async def list_git_refs(server: Server) -> None:
    refs = f"{COMMIT}\trefs/heads/main\n".encode()
    server.answers["/r.git/info/refs"] = Answer(200, refs, "text/plain")
    remote = f"{server.url}/r.git"
    environment = git._build_git_environment(remote, git.GitCredentials())
    output = await asyncio.to_thread(
        subprocess.check_output, ["git", "ls-remote", remote], env=environment, cwd="/"
    )
    assert output == refs


async def fetch_sigstore_root(server: Server) -> None:
    with serve_tuf(Path(mkdtemp(dir=server.directory)) / "mirror", "root") as mirror:
        for file in filter(Path.is_file, mirror.directory.rglob("*")):
            server.answers[f"/{file.relative_to(mirror.directory)}"] = Answer(
                200, file.read_bytes()
            )
    instance = replace(mirror.instance, TUFMirror=server.url)
    assert fetch_trusted_root(instance, server.directory / "cache", time.time()) == ("root", "")


async def place_acme_order(server: Server) -> None:
    names = ("newNonce", "newAccount", "newOrder")
    server.add("/dir", {name: f"{server.url}/{name}" for name in names})
    for name in names:
        server.add(f"/{name}", {}, **{"Replay-Nonce": "AAAA", "Location": "created"})
    client = AcmeClient(AcmeSettings(directory=f"{server.url}/dir"), generate_account().key)
    assert client.place_order("shop.example.com") == "created"


async def read_from_vault(server: Server) -> None:
    server.add("/v1/kv/a", {"data": {"a": "b"}})
    async with VaultClient(server.url) as client:
        assert (await client.read("token", "kv/a")).data == {"a": "b"}


def add_discovery(server: Server) -> None:
    metadata = {"issuer": server.url, "jwks_uri": f"{server.url}/keys"}
    server.add("/.well-known/openid-configuration", metadata)


async def verify_id_token(server: Server) -> None:
    key = generate_key()
    add_discovery(server)
    server.add("/keys", {"keys": [key.as_dict(private=False)]})
    token = sign_id_token(key, {"iss": server.url, "aud": "skep", "sub": "ann"})
    provider = Provider(Name="corp", Issuer=server.url, ClientID="skep")
    assert (await create_verifier(SystemClock()).verify(token, provider)).claims["sub"] == "ann"


async def discover_provider(server: Server) -> None:
    add_discovery(server)
    client = ProviderClient(LoginProvider(Name="corp", Issuer=server.url))
    assert client.discover().issuer == server.url


async def query_prometheus(server: Server) -> None:
    server.add("/api/v1/query", {"data": {"resultType": "scalar", "result": [1, "3"]}})
    assert await HttpMetricsProvider().query(server.url, "up") == 3


async def call_webhook(server: Server) -> None:
    server.add("/hook", {})
    assert await HttpMetricsProvider().call_webhook(f"{server.url}/hook", {}) == ""


async def notify(server: Server) -> None:
    server.add("/hook", {})
    await HttpMetricsProvider().notify(f"{server.url}/hook", {}, NO_CREDENTIALS)


async def call_external_ca(server: Server) -> None:
    server.add("/sign", {"success": True, "result": {"certificate": "pem"}})
    assert await external_issuer.CfsslIssuer(lambda: None)._post(f"{server.url}/sign", {}) == b"pem"


REGISTRY_OUTAGE = (RegistryBusy, RegistryUnreachable)
OUTAGE_BY_FEATURE = {
    pull: REGISTRY_OUTAGE,
    find_no_signature: REGISTRY_OUTAGE,
    log_in_to_registry: REGISTRY_OUTAGE,
    add_url: SkepError,
    import_from_url: SkepError,
    list_git_refs: subprocess.CalledProcessError,
    fetch_sigstore_root: VerificationUnavailable,
    place_acme_order: AcmeError,
    read_from_vault: VaultUnavailable,
    verify_id_token: ProviderUnavailable,
    discover_provider: ProviderUnavailable,
    query_prometheus: Unavailable,
    call_webhook: Unavailable,
    notify: Unavailable,
    call_external_ca: external_issuer._SigningFailed,
}
HTTPS_ONLY = (verify_id_token, discover_provider)
WITHOUT_FORMAT = (add_url, import_from_url, list_git_refs)
OFTEN_INSIDE = (read_from_vault, query_prometheus, call_webhook, notify, call_external_ca)
CALLS = [
    (feature, scheme)
    for feature in OUTAGE_BY_FEATURE
    for scheme in ("https", "http")
    if scheme == "https" or feature not in HTTPS_ONLY
]


@pytest.mark.parametrize(("feature", "scheme"), CALLS)
async def test_feature_works_when_the_proxy_is_the_only_way_out(feature, server, proxy):
    await feature(server)

    assert any(server.host in request for request in proxy.requests)


@pytest.mark.parametrize(("feature", "scheme"), CALLS)
async def test_answer_of_the_proxy_is_an_outage_and_no_verdict(feature, scheme, server, proxy):
    for name, answer in FOREIGN_ANSWERS.items():
        if name == "200 page" and scheme == "http" and feature in WITHOUT_FORMAT:
            continue  # a download may be a web page
        proxy.answer = answer
        with pytest.raises(OUTAGE_BY_FEATURE[feature]) as caught:
            await feature(server)

        assert not getattr(caught.value, "is_refusal", False), name
        if feature in (add_url, import_from_url) and name != "200 page":
            assert "proxy" in str(caught.value), name


@pytest.mark.parametrize("scheme", ["https"])
@pytest.mark.parametrize("feature", [f for f in OUTAGE_BY_FEATURE if f not in WITHOUT_FORMAT])
async def test_answer_of_a_load_balancer_is_an_outage_and_no_verdict(feature, server, monkeypatch):
    names = ["404", "429"] if feature in (call_webhook, notify) else FOREIGN_ANSWERS
    for name in names:
        answer = FOREIGN_ANSWERS[name]
        monkeypatch.setattr(server, "answers", FixedAnswers(answer))
        with pytest.raises(OUTAGE_BY_FEATURE[feature]) as caught:
            await feature(server)

        assert not getattr(caught.value, "is_refusal", False), name


class FixedAnswers(dict):
    """Gives one answer for every path."""

    def __init__(self, answer: Answer) -> None:
        self.answer = answer

    def get(self, *_: object) -> Answer:
        return self.answer


@pytest.mark.parametrize("scheme", ["https"])
@pytest.mark.parametrize("feature", OUTAGE_BY_FEATURE)
async def test_loopback_is_never_reached_through_the_proxy(feature, server, proxy):
    server.url = server.url.replace(HIDDEN_HOST, "127.0.0.1")

    await feature(server)

    assert proxy.requests == []


@pytest.mark.parametrize("scheme", ["http"])
@pytest.mark.parametrize("feature", OFTEN_INSIDE)
async def test_server_inside_stays_direct_also_during_an_outage(feature, server, proxy, addresses):
    addresses[HIDDEN_HOST] = "127.0.0.1"
    await feature(server)

    del addresses[HIDDEN_HOST]
    with pytest.raises(OUTAGE_BY_FEATURE[feature], match="does not resolve"):
        await feature(server)

    assert proxy.requests == []


@pytest.mark.parametrize("scheme", ["http"])
async def test_server_beyond_a_router_is_direct_only_if_it_accepts(
    server, proxy, addresses, monkeypatch
):
    monkeypatch.setattr(route, "_is_on_link", lambda _: False)
    addresses[HIDDEN_HOST] = "127.0.0.1"
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))

        assert (
            route.get_proxy_if_needed(f"http://{HIDDEN_HOST}:{closed.getsockname()[1]}")
            == proxy.url
        )
    assert route.get_proxy_if_needed(server.url) == ""


@pytest.mark.parametrize("scheme", ["http"])
async def test_refusals_of_servers_pass_the_proxy(server):
    server.answers["/hook"] = Answer(403, b'{"reason": "too slow"}')
    assert await HttpMetricsProvider().call_webhook(f"{server.url}/hook", {}) == "status 403"

    server.answers["/api/v1/query"] = Answer(400, b'{"status": "error", "error": "bad"}')
    with pytest.raises(InvalidArgument, match="bad"):
        await HttpMetricsProvider().query(server.url, "up")

    with pytest.raises(NotFound, match="manifest unknown"):
        await use_registry(
            server, lambda client, _: client.manifest(parse_normalized(f"{server.host}/y:1"), None)
        )


async def test_vault_gets_the_client_certificate_in_certs_d(tmp_path, monkeypatch):
    tls = create_server_context(tmp_path)
    tls.load_verify_locations(cadata=CA.chain.decode())
    tls.verify_mode = ssl.CERT_REQUIRED
    monkeypatch.setattr("skep.vault.client.CERTS_DIRECTORIES", (tmp_path,))
    with serve_answers(lambda _: Answer(200, b'{"data": {"a": "b"}}'), tls) as port:
        async with VaultClient(f"https://{HIDDEN_HOST}:{port}", CA.chain) as client:
            with pytest.raises(VaultUnavailable):
                await client.read("token", "kv/a")

            directory, own = tmp_path / f"{HIDDEN_HOST}:{port}", make_certificate("n", issuer=CA)
            directory.mkdir()
            (directory / "client.cert").write_bytes(own.chain)
            with pytest.raises(VaultUnavailable, match=r"missing key client\.key"):
                await client.read("token", "kv/a")

            (directory / "client.key").write_bytes(own.key)
            assert (await client.read("token", "kv/a")).data == {"a": "b"}
