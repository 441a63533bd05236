"""The principals of a real TLS port under a changing policy, and the reload of its files."""

from __future__ import annotations

import asyncio
import http.client
import json
import shutil
import socket
import ssl
import subprocess
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, ExitStack, closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
from fastapi import Request
from structlog.testing import capture_logs

from manager.access.logins.certificates import sign_certificate
from skep.api.access.control import AccessControl
from skep.api.access.failures import BURST
from skep.api.access.request import OwnedObject
from skep.api.http import server_tls
from skep.api.http.app import Api
from skep.api.http.authentication import MAX_PUBLIC_BODY_BYTES
from skep.api.http.bodies import EncodedJsonResponse, JsonResponse, read_body
from skep.api.http.enforcer import PolicyEnforcer
from skep.api.http.listeners import ListenerAccess, TcpAddress, listen
from skep.api.http.principals import get_access_request, get_principal
from skep.api.http.routing import Router
from skep.api.http.server import ApiServer
from skep.api.http.server_tls import ServerTls, TlsFiles
from skep.api.types.auth.access import AccessPolicy, CredentialKind, Grant
from skep.pki.certificates import to_der, to_pem
from skep.pki.keys import key_from_pem, key_to_pem, new_key
from tests.api.tls_server import AUTHORITY, AUTHORITY_KEY, TOKEN, Source
from tests.fakes.web_certificates import make_certificate
from tests.support.certificates import make_certificates
from tests.support.waiting import until

pytestmark = pytest.mark.skipif(shutil.which("openssl") is None, reason="needs openssl")
REFUSED = (ssl.SSLError, ConnectionError)


@dataclass
class Port:
    """A TLS port whose `/version` describes the request as the route saw it."""

    pem: Path
    source: Source
    tls: ServerTls
    number: int
    forwarded: list[str]

    def create_client(self, name: str = "") -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if name:
            context.load_cert_chain(self.pem / f"{name}.pem", self.pem / f"{name}-key.pem")
        return context

    def log_in(self, clock_offset_s: int = 0) -> ssl.SSLContext:
        key, now_s = new_key(), int(time.time()) + clock_offset_s
        certificate = sign_certificate(AUTHORITY_KEY, key.public_key(), "ann", now_s, now_s + 600)
        (self.pem / "login.pem").write_bytes(to_pem(certificate))
        (self.pem / "login-key.pem").write_bytes(key_to_pem(key))
        self.source.add(to_der(certificate), CredentialKind.CERTIFICATE)
        return self.create_client("login")

    async def connect(self, client: ssl.SSLContext, session: Any = None) -> Any:
        def connect() -> http.client.HTTPConnection:
            connection = http.client.HTTPConnection("127.0.0.1")
            sock = socket.create_connection(("127.0.0.1", self.number), 20)
            connection.sock = client.wrap_socket(sock, session=session)
            return connection

        return await asyncio.to_thread(connect)

    async def get(self, client: ssl.SSLContext, **headers: str) -> Any:
        with closing(await self.connect(client)) as connection:
            return await get(connection, **headers)

    async def get_server_certificate(self) -> bytes:
        with closing(await self.connect(self.create_client())) as connection:
            return ssl.DER_cert_to_PEM_cert(connection.sock.getpeercert(binary_form=True)).encode()


async def get(connection: http.client.HTTPConnection, **headers: str) -> dict[str, Any]:
    def exchange() -> dict[str, Any]:
        connection.request("GET", "/version", headers=headers)
        response = connection.getresponse()
        retry_after = response.getheader("Retry-After")
        return {"status": response.status, "wait": retry_after, **json.loads(response.read())}

    return await asyncio.to_thread(exchange)


def create_app(source: Source, forwarded: list[str]) -> Api:
    app = Api(AccessControl(PolicyEnforcer(source, lambda _: OwnedObject(""))))
    router = Router()

    @router.get("/version")
    async def describe(request: Request) -> EncodedJsonResponse:
        checked, principal = get_access_request(request.scope), get_principal(request.scope)
        facts = {"user": checked.user, "kind": principal.kind, "groups": principal.groups}
        return EncodedJsonResponse(json.dumps({**facts, "headers": list(request.headers)}).encode())

    @router.post("/containers/create")
    async def create(request: Request) -> JsonResponse:
        return JsonResponse(len(await read_body(request)), 201)

    app.include_router(router)

    def add_forwarder(inner: Any) -> Any:
        async def forward(scope: Any, receive: Any, send: Any) -> None:
            forwarded.append(scope["path"])
            await inner(scope, receive, send)

        return forward

    app.add_forwarder(add_forwarder)
    return app


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make_certificates(tmp_path_factory.mktemp("tls"))


@pytest.fixture
def pem(certificates: Path, tmp_path: Path) -> Path:
    return shutil.copytree(certificates, tmp_path / "pem")


@pytest.fixture
async def open_port(pem: Path) -> AsyncIterator[Callable[..., Any]]:
    async with AsyncExitStack() as stack:

        async def open_port(**changes: Any) -> Port:
            files = TlsFiles(
                pem / "server.pem", pem / "server-key.pem", pem / "ca.pem", verify=True
            )
            access = ListenerAccess(tls=replace(files, **changes))
            listeners, source, forwarded = (
                listen([TcpAddress("127.0.0.1", 0)], access),
                Source(),
                [],
            )
            server = ApiServer(create_app(source, forwarded), listeners, [])
            await server.start(source.get_authority)
            stack.push_async_callback(server.stop, 0.1)
            return Port(pem, source, server.tls, listeners[0].socket.getsockname()[1], forwarded)

        yield open_port


@pytest.mark.parametrize("settings", [{}, {"ca": None}, {"verify": False}])
async def test_login_is_its_stored_user_until_it_is_revoked(open_port, settings) -> None:
    port = await open_port(**settings)

    with closing(await port.connect(port.log_in())) as connection:
        before = await get(connection)
        port.source.credentials.clear()
        after = await get(connection)

    assert (before["user"], before["kind"], after["status"]) == ("alice", "login", 401)


async def test_login_works_on_a_node_whose_clock_is_behind(open_port) -> None:
    port = await open_port()

    assert (await port.get(port.log_in(clock_offset_s=1800)))["user"] == "alice"


async def test_login_never_counts_as_a_certificate_of_tlscacert(open_port, pem) -> None:
    (pem / "ca.pem").write_text(AUTHORITY)
    port = await open_port()
    port.source.policy = None

    assert (await port.get(port.log_in()))["status"] == 401


async def test_organizations_of_a_certificate_are_its_groups(open_port, pem) -> None:
    command = (
        "openssl x509 -req -in client.csr -subj /O=ops/O=web/CN=bob -CA ca.pem -CAkey ca-key.pem "
        "-out client.pem"
    )
    await asyncio.to_thread(subprocess.run, command.split(), cwd=pem, check=True)
    port = await open_port()

    reply = await port.get(port.create_client("client"))

    assert (reply["user"], reply["groups"]) == ("cert:bob", ["ops", "web"])


async def test_port_without_tlscacert_refuses_other_certificates(open_port) -> None:
    port = await open_port(ca=None)

    with pytest.raises(REFUSED):
        await port.get(port.create_client("client"))


async def test_client_without_a_certificate_is_anonymous_only_without_tlsverify(open_port) -> None:
    strict, lenient = await open_port(), await open_port(verify=False)

    assert (await strict.get(strict.create_client()))["status"] == 401
    assert (await lenient.get(lenient.create_client()))["user"] == "anonymous"
    assert strict.forwarded == []


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.parametrize("has_login", [False, True])
async def test_no_connection_or_session_becomes_root_when_the_policy_goes(
    open_port, version, has_login
) -> None:
    port = await open_port()
    client = port.log_in() if has_login else port.create_client()
    client.maximum_version = version
    with closing(await port.connect(client)) as first:
        reply = await get(first)
        with closing(await port.connect(client, first.sock.session)) as resumed:
            assert (await get(resumed), resumed.sock.session_reused) == (reply, True)
        with closing(await port.connect(client)) as silent:
            port.source.policy = None

            assert [(await get(c))["status"] for c in (first, silent)] == [401, 401]

        async def resume() -> None:
            with closing(await port.connect(client, first.sock.session)) as connection:
                await get(connection)

        with pytest.raises(REFUSED):
            await resume()


async def test_token_identifies_only_its_own_request_and_no_route_sees_it(open_port) -> None:
    port = await open_port()
    port.source.add(TOKEN.encode(), CredentialKind.TOKEN)
    headers = [f"Bearer {TOKEN}", "Bearer other", "Basic YTpi"]

    with closing(await port.connect(port.create_client("client"))) as connection:
        replies = [await get(connection, Authorization=header) for header in headers]

    assert [reply["user"] for reply in replies] == ["alice", "cert:client", "cert:client"]
    assert not any("authorization" in reply["headers"] for reply in replies)


async def test_one_time_token_is_no_bearer_token(open_port) -> None:
    port = await open_port()
    port.source.add(TOKEN.encode(), CredentialKind.ONE_TIME_TOKEN)

    reply = await port.get(port.create_client("client"), Authorization=f"Bearer {TOKEN}")

    assert reply["status"] == 401


async def test_wrong_tokens_are_limited_and_the_valid_one_still_works(
    open_port, monkeypatch
) -> None:
    monkeypatch.setattr("skep.api.access.failures.INTERVAL_S", 3600)
    port = await open_port()
    port.source.add(TOKEN.encode(), CredentialKind.TOKEN)
    client = port.create_client()

    wrong = [await port.get(client, Authorization="Bearer skep_0") for _ in range(BURST + 1)]
    valid = await port.get(client, Authorization=f"Bearer {TOKEN}")

    assert [reply["status"] for reply in (*wrong, valid)] == [401] * BURST + [429, 200]
    assert 0 < int(wrong[-1]["wait"]) <= 3600
    assert port.forwarded == ["/version"]


async def test_token_that_gets_no_turn_is_not_judged_unless_it_has_worked_before(
    open_port, monkeypatch
) -> None:
    monkeypatch.setattr("skep.api.access.failures.INTERVAL_S", 3600)
    monkeypatch.setattr("skep.api.access.failures.SLOT_S", 3600)
    port = await open_port()
    client, unused = port.create_client(), f"{TOKEN}0"
    for token in (TOKEN, unused):
        port.source.add(token.encode(), CredentialKind.TOKEN)

    tokens = (TOKEN, "skep_0", "skep_1", unused, TOKEN)
    replies = [await port.get(client, Authorization=f"Bearer {token}") for token in tokens]

    assert [reply["status"] for reply in replies] == [200, 401, 401, 429, 200]
    assert (await port.get(port.log_in()))["status"] == 200


async def test_unknown_clients_displace_only_each_other(open_port, monkeypatch) -> None:
    monkeypatch.setattr("skep.api.http.unauthenticated.MAX_CONNECTIONS", 2)
    port = await open_port()
    with ExitStack() as stack:
        connections = []
        for client in (port.log_in(), *[port.create_client()] * 3):
            connections.append(stack.enter_context(closing(await port.connect(client))))
            await get(connections[-1])
        user, oldest, *others = connections

        assert [(await get(kept))["status"] for kept in (user, *others)] == [200, 401, 401]
        # Last: with Python 3.13, OpenSSL's error can reach the next connection of its thread.
        with pytest.raises(REFUSED):
            await get(oldest)


async def test_body_that_arrives_after_a_revocation_is_refused(open_port) -> None:
    port = await open_port()
    port.source.policy = AccessPolicy(Grants=[Grant(User="alice", Role="admin", Scope="*")])
    with closing(await port.connect(port.log_in())) as connection:
        connection.request("POST", "/containers/create", headers={"Content-Length": "2"})
        await until(lambda: bool(port.forwarded))

        port.source.credentials.clear()
        connection.send(b"{}")

        assert (await asyncio.to_thread(connection.getresponse)).status == 403


async def test_unknown_client_cannot_send_a_large_body(open_port) -> None:
    port = await open_port()

    def post(connection: http.client.HTTPConnection) -> int:
        connection.request(
            "POST", "/cluster/access/login", iter([bytes(MAX_PUBLIC_BODY_BYTES + 1)])
        )
        return connection.getresponse().status

    with closing(await port.connect(port.create_client())) as connection:
        status = await asyncio.to_thread(post, connection)

    assert (status, port.forwarded) == (413, [])


async def test_changed_files_are_loaded_while_open_connections_continue(
    open_port, pem, monkeypatch
) -> None:
    monkeypatch.setattr(server_tls, "POLL_INTERVAL_S", 0.01)
    port, renewed = await open_port(), make_certificate("127.0.0.1")
    with closing(await port.connect(port.log_in())) as connection:
        old_context = port.tls.get_context()

        (pem / "server.pem").write_bytes(renewed.chain)
        (pem / "server-key.pem").write_bytes(renewed.key)
        await until(lambda: port.tls.get_context() is not old_context)

        assert await port.get_server_certificate() == renewed.chain
        assert (await get(connection))["user"] == "alice"
    assert (await port.get(port.log_in()))["user"] == "alice"


async def test_passphrase_of_the_key_is_asked_once_and_kept_for_reloads(
    open_port, pem, monkeypatch
) -> None:
    def write_encrypted(certificate) -> None:
        (pem / "server.pem").write_bytes(certificate.chain)
        (pem / "server-key.pem").write_bytes(key_to_pem(key_from_pem(certificate.key), b"sesame"))

    answers, renewed = ["sesame"], make_certificate("127.0.0.1")
    monkeypatch.setattr("getpass.getpass", lambda _prompt: answers.pop())
    write_encrypted(make_certificate("127.0.0.1"))
    port = await open_port()

    write_encrypted(renewed)
    await port.tls.reload()

    assert await port.get_server_certificate() == renewed.chain


async def test_requested_reload_takes_a_new_ca_but_never_opens_the_port(open_port, pem) -> None:
    port = await open_port()
    files = TlsFiles(pem / "server.pem", pem / "server-key.pem", pem / "issuing.pem", verify=True)
    old_context = port.tls.get_context()

    port.tls.request_reload(files)
    port.tls.request_reload(replace(files, verify=False))
    await until(lambda: port.tls.get_context() is not old_context)

    assert (await port.get(port.create_client("below")))["user"] == "cert:below"
    assert (await port.get(port.create_client()))["status"] == 401
    with pytest.raises(REFUSED):
        await port.get(port.create_client("client"))


@pytest.mark.parametrize(
    ("name", "damage"),
    [
        ("server.pem", lambda _: make_certificate("other").chain),
        ("server.pem", lambda content: content[:200]),
        ("server-key.pem", lambda _: key_to_pem(new_key(), b"passphrase")),
        ("server-key.pem", None),
        ("ca.pem", lambda _: b""),
    ],
)
async def test_unusable_file_keeps_the_old_ones_with_one_log_line(
    open_port, pem, name, damage
) -> None:
    port = await open_port()
    original = await port.get_server_certificate()

    with capture_logs() as logs:
        if damage is None:
            (pem / name).unlink()
        else:
            (pem / name).write_bytes(damage((pem / name).read_bytes()))
        for _ in range(2):
            await port.tls.reload()
    port.source.policy = None  # the next context is built from the old contents

    assert [line["event"] for line in logs] == ["api.tls_not_reloaded"]
    assert (await port.get(port.create_client("client")))["kind"] == "certificate"
    assert await port.get_server_certificate() == original
