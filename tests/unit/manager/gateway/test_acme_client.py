"""The certificate loop with the real client: against pebble, and against canned responses."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest
from cryptography import x509
from josepy.b64 import b64decode

from manager.gateway.acme_client import AcmeClient
from manager.gateway.acme_session import generate_account
from manager.gateway.core.acme_settings import AcmeSettings
from manager.gateway.core.orders import AcmeError, RenewalInfo
from tests.fakes.acme import DAY_S, https_cluster, https_spec
from tests.fakes.web_certificates import make_certificate
from tests.integration.cluster.pebble import needs_pebble, pebble_on_loopback

CA, DIRECTORY, EMAIL = "skep.acme.ca", "skep.acme.directory", "skep.acme.email"

HOST = "shop.example.com"
CannedResponse = tuple[int, dict[str, str], str]


@contextmanager
def serve_on_loopback(
    respond: Callable[[str], CannedResponse], bodies: list[bytes] | None = None
) -> Iterator[int]:
    """Serve responses on the loopback interface, chosen by path; yield the port."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            received = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            if bodies is not None:
                bodies.append(received)
            status, headers, body = respond(self.path)
            self.send_response(status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body.encode())

        do_POST = do_HEAD = do_GET  # noqa: N815 - the base class looks for these names

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


@pytest.fixture
async def pebble_cluster():
    """Yield a cluster and its pebble. Challenges for HOST are answered as a gateway does."""
    async with https_cluster() as cluster:

        def respond(path: str) -> CannedResponse:
            return 200, {}, f"{path.rpartition('/')[2]}.{cluster.route().acme_thumbprint}"

        with serve_on_loopback(respond) as port, pebble_on_loopback(port) as pebble:
            pebble.resolve(HOST, "127.0.0.1")
            cluster.services.advance(time.time() - cluster.services.now_ns() / 1e9)
            await cluster.add_secret("ca", pebble.directory_ca.read_bytes())
            await cluster.label({DIRECTORY: pebble.directory, CA: "ca", EMAIL: "a@example.com"})
            cluster.connect = AcmeClient
            await cluster.elect()
            yield cluster, pebble
            await cluster.stop()


@needs_pebble
async def test_pebble_issues_for_a_new_leader_and_names_the_reason_of_a_failure(pebble_cluster):
    cluster, pebble = pebble_cluster
    cluster.confirms.clear()
    await cluster.services.create(https_spec(HOST, "acme"))
    await cluster.until(lambda: cluster.stored(HOST))

    await cluster.label({EMAIL: "b@example.com"})
    await cluster.elect()
    cluster.confirms.set()
    await cluster.until(cluster.served)

    leaf = x509.load_pem_x509_certificate(cluster.served()[HOST])
    assert "Pebble" in leaf.issuer.rfc4514_string()
    assert pebble.orders() == 1

    await cluster.services.create(https_spec("closed.test,under_score.test", "acme", "other"))
    await cluster.until(
        lambda: sum("the CA returned an error" in p for p in cluster.problems()) == 2
    )
    closed, invalid = cluster.problems()
    assert "connection refused" in closed
    assert "(malformed)" in invalid


@pytest.mark.slow
@needs_pebble
async def test_renewal_succeeds_once_pebble_is_back(pebble_cluster):
    cluster, pebble = pebble_cluster
    await cluster.services.create(https_spec(HOST, "acme"))
    await cluster.until(cluster.served)
    first = cluster.served()

    pebble.stop()
    cluster.services.advance(4 * 365 * DAY_S)
    await cluster.until(cluster.problems)

    assert f"cannot reach {pebble.directory}: Connection refused" in cluster.problems()[0]
    assert cluster.served() == first

    await cluster.stop()
    pebble.start()
    pebble.resolve(HOST, "127.0.0.1")
    await cluster.elect()
    await cluster.until(lambda: cluster.services.advance(0.1) or cluster.served() != first)


@pytest.mark.slow
@needs_pebble
def test_directory_with_an_unknown_ca_is_refused():
    with pebble_on_loopback(1) as pebble, pytest.raises(AcmeError, match=f"TLS to .*{CA}"):
        AcmeClient(AcmeSettings(directory=pebble.directory), generate_account().key).place_order(
            HOST
        )


@contextmanager
def client_of(answer: CannedResponse) -> Iterator[AcmeClient]:
    """Yield a client whose server gives this response, except for the directory and nonces."""

    def route(path: str) -> CannedResponse:
        names = ("newNonce", "newAccount", "newOrder", "renewalInfo")
        if path == "/dir":
            return 200, {}, json.dumps({name: f"{base}/{name}" for name in names})
        return (200, {"Replay-Nonce": "AAAA"}, "") if path == "/newNonce" else answer

    with serve_on_loopback(route) as port:
        base = f"http://127.0.0.1:{port}"
        yield AcmeClient(AcmeSettings(directory=f"{base}/dir"), generate_account().key)


def test_renewal_information_is_read():
    window = {"start": "2030-01-01T00:00:00Z", "end": "2030-01-02T00:00:00Z"}
    with client_of((200, {"Retry-After": "99"}, json.dumps({"suggestedWindow": window}))) as client:
        advice = client.fetch_renewal_info(make_certificate(HOST).pem)

    assert advice == RenewalInfo(advice.renew_ns, 99)
    assert datetime.fromtimestamp(advice.renew_ns / 1e9, UTC).date().isoformat() == "2030-01-01"


@pytest.mark.parametrize("is_date", [False, True])
def test_rate_limit_gives_its_reason_and_retry_after(is_date):
    when = format_datetime(datetime.now(UTC) + timedelta(days=2), usegmt=True)
    problem = {"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many"}
    answer = 429, {"Retry-After": when if is_date else str(2 * DAY_S)}, json.dumps(problem)
    with client_of(answer) as client, pytest.raises(AcmeError) as failure:
        client.place_order(HOST)

    assert str(failure.value) == "the CA returned an error: too many (rateLimited)"
    assert round(failure.value.retry_after_s / DAY_S) == 2


@pytest.mark.parametrize(
    "answer",
    [
        (503, {}, "<html>"),
        (200, {}, "[]"),
        (200, {}, ""),
        (404, {}, "404 page not found"),
        (403, {}, "<html>"),
        (404, {}, '{"message": "no Route matched"}'),
        (400, {}, '{"type": "about:blank", "detail": "blocked"}'),
    ],
)
def test_other_responses_count_as_an_outage(answer):
    with client_of(answer) as client, pytest.raises(AcmeError, match="no ACME response") as failure:
        client.place_order(HOST)

    assert not failure.value.is_refusal


@pytest.mark.parametrize(
    ("has_ari", "problem", "expected"),
    [
        (True, "", [True]),
        (False, "", [False]),
        (True, "alreadyReplaced", [True, False]),
        (True, "unauthorized", [True, False]),
    ],
)
def test_renewal_names_the_replaced_certificate_unless_the_ca_refuses(has_ari, problem, expected):
    pem, bodies = make_certificate(HOST).pem, []
    names = ("newNonce", "newAccount", "newOrder", *(["renewalInfo"] if has_ari else []))

    def list_orders() -> list[dict]:
        payloads = (json.loads(b64decode(json.loads(body)["payload"])) for body in bodies if body)
        return [payload for payload in payloads if "identifiers" in payload]

    def route(path: str) -> CannedResponse:
        if path == "/dir":
            return 200, {}, json.dumps({name: f"{base}/{name}" for name in names})
        headers = {"Replay-Nonce": "AAAA", "Location": f"{base}/created"}
        if path == "/newOrder" and problem and "replaces" in list_orders()[-1]:
            status = 409 if problem == "alreadyReplaced" else 403
            return status, headers, json.dumps({"type": f"urn:ietf:params:acme:error:{problem}"})
        return 201, headers, "{}"

    with serve_on_loopback(route, bodies) as port:
        base = f"http://127.0.0.1:{port}"
        client = AcmeClient(AcmeSettings(directory=f"{base}/dir"), generate_account().key)
        assert client.place_order(HOST, pem) == f"{base}/created"

    certificate = x509.load_pem_x509_certificate(pem)
    authority = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value
    assert ["replaces" in order for order in list_orders()] == expected
    if has_ari:
        key_id, serial = map(b64decode, list_orders()[0]["replaces"].split("."))
        assert key_id == authority.key_identifier
        assert int.from_bytes(serial, signed=True) == certificate.serial_number


@pytest.mark.slow
@needs_pebble
async def test_pebble_accepts_a_renewal_that_names_its_certificate(pebble_cluster):
    cluster, _ = pebble_cluster
    await cluster.services.create(https_spec(HOST, "acme"))
    await cluster.until(cluster.served)
    first = cluster.served()

    cluster.services.advance(cluster.stored(HOST).issued.not_after_ns / 1e9 - time.time())
    await cluster.until(lambda: cluster.served() != first)

    assert cluster.stored(HOST).failure is None
