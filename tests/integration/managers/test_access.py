"""Every way to a manager passes the access check once, with the principal of the first listener.

The managers run in the test's process, so that they can be given a policy and a recorder.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from openapi_spec_validator import validate

from agent.proxy.manager_proxy import ManagerProxy, ManagerProxyEnv
from agent.swarm.adapters.manager_http import ManagerHttp
from manager import wiring
from manager.startup.options import InitConfig, ManagerOptions
from skep.api.access.principal import SYSTEM, Principal, PrincipalKind, encode_principal
from skep.api.http.app import Api
from skep.api.http.listeners import TcpAddress
from skep.api.http.server_tls import TlsFiles
from skep.process.tasks import race
from tests.api.served import (
    SERVING,
    Client,
    Reply,
    find_digest,
    parse_reply,
    serve,
    wait_for_status,
)
from tests.fakes.access import FakeAuditLog, local_user
from tests.integration.cluster.releases import cache_release
from tests.integration.managers.conftest import MakeManager
from tests.integration.managers.joining import fetch_certificate
from tests.integration.managers.process import ManagerProcess
from tests.support.certificates import create_context, make_certificates
from tests.support.ports import free_port

ME = local_user()
JSON = "Content-Type: application/json\r\n"
CLIENT_HEADERS = f"Skep-Principal: {encode_principal(SYSTEM)}\r\nSkep-Author: somebody else\r\n"
"""Headers that a client sends about itself. They must have no effect."""


@dataclass
class AuditedManager:
    """A manager in this process. `files` provides only its paths and its port."""

    files: ManagerProcess
    audit: FakeAuditLog

    @property
    def client(self) -> Client:
        return Client(self.files.socket)


@asynccontextmanager
async def run_manager(
    files: ManagerProcess, *, has_fake_policy: bool = True, **options: Any
) -> AsyncIterator[AuditedManager]:
    audit, ready, stop = FakeAuditLog(), asyncio.Event(), asyncio.Event()
    files.directory.mkdir(exist_ok=True)
    all_options = ManagerOptions(files.state, files.socket, files.address, files.address, **options)
    access = audit.access if has_fake_policy else None
    running = asyncio.create_task(
        wiring.run(all_options, InitConfig(), lambda _: ready.set(), stop, access)
    )
    try:
        async with asyncio.timeout(60), race(asyncio.shield(running), ready.wait()):
            pass
        yield AuditedManager(files, audit)
    finally:
        stop.set()
        await running


@asynccontextmanager
async def run_follower(
    files: ManagerProcess, leader: ManagerProcess
) -> AsyncIterator[AuditedManager]:
    swarm = (await Client(leader.socket).request("GET", "/swarm")).json()
    await fetch_certificate(files, swarm["JoinTokens"]["Manager"], leader)
    async with run_manager(files, join=(leader.address,)) as follower:
        await wait_for_voters(follower.client)
        yield follower


async def wait_for_voters(client: Client) -> bool:
    """Wait until both managers vote and have a leader; return whether this manager leads."""
    async with asyncio.timeout(60):
        while True:
            status = (await client.request("GET", "/cluster/status")).json()
            if status.get("LeaderID") and sum(m["IsVoter"] for m in status["Members"]) == 2:
                return status["LeaderID"] == status["NodeID"]
            await asyncio.sleep(0.05)


@asynccontextmanager
async def run_daemon(manager: ManagerProcess, audit: FakeAuditLog) -> AsyncIterator[Client]:
    """Serve the daemon's side of the API."""
    app, http = Api(audit.access), ManagerHttp(manager.socket)
    env = ManagerProxyEnv(lambda: SERVING, wait_for_status, http, find_digest)
    app.add_forwarder(lambda inner: ManagerProxy(inner, env))
    async with serve(app, manager.directory / "api.sock") as client:
        yield client
        http.close()


def build_request(method: str, path: str, content: Any = None, headers: str = "") -> bytes:
    body = "" if content is None else json.dumps(content)
    head = f"{method} {path} HTTP/1.1\r\n{headers}{CLIENT_HEADERS}Host: x\r\n{JSON}"
    return f"{head}Connection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


async def send(client: Client, *request: Any) -> Reply:
    reader, writer = await client.open()
    writer.write(build_request(*request))
    try:
        return parse_reply(await reader.read())
    finally:
        writer.close()


def service(name: str) -> dict[str, Any]:
    return {"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": "busybox"}}}


async def get_author(client: Client, name: str) -> str:
    return (await client.request("GET", f"/services/{name}/revisions")).json()[0]["Author"]


def forget(*audits: FakeAuditLog) -> None:
    for audit in audits:
        audit.authorized.clear()
        audit.records.clear()


async def test_only_the_manager_that_serves_a_request_checks_it(make_manager: MakeManager) -> None:
    daemon_audit = FakeAuditLog()
    async with (
        run_manager(make_manager(), init=True) as leader,
        run_follower(make_manager(), leader.files) as follower,
        run_daemon(follower.files, daemon_audit) as client,
    ):
        forget(leader.audit, follower.audit)
        leader.audit.refused = {"ServiceDelete"}
        follower.audit.refused = {"SecretList"}

        replies = [
            await send(client, "POST", "/v1.47/services/create", service("web")),
            await send(client, "DELETE", "/services/web"),
            await send(client, "GET", "/services/web"),
            await send(client, "GET", "/secrets"),
        ]

        assert [reply.status for reply in replies] == [201, 403, 200, 403]
        assert await leader.audit.take(2) == [
            ("ServiceCreate", ME, "", "succeeded"),
            ("ServiceDelete", ME, "web", "refused"),
        ]
        assert await follower.audit.take(2) == [
            ("ServiceInspect", ME, "web", "succeeded"),
            ("SecretList", ME, "", "refused"),
        ]
        assert [len(a.authorized) for a in (daemon_audit, follower.audit, leader.audit)] == [
            0,
            2,
            2,
        ]
        assert await get_author(leader.client, "web") == ME.name
        assert await leader.audit.take() == [("RevisionList", SYSTEM, "web", "succeeded")]


async def test_anonymous_client_gets_metrics_only_at_the_health_port(
    make_manager: MakeManager,
) -> None:
    files, ports = make_manager(), (free_port(), free_port())
    async with run_manager(
        files,
        has_fake_policy=False,
        peers=(files.address,),
        hosts=(TcpAddress("127.0.0.1", ports[0]),),
        health=f"127.0.0.1:{ports[1]}",
    ) as manager:
        async with asyncio.timeout(60):  # the leader must raise the schema first
            while (await manager.client.post_json("/cluster/access", b"{}")).status != 200:  # noqa: ASYNC110
                await asyncio.sleep(0.05)
        statuses = []
        for port in ports:
            client = Client(files.socket)
            client.open = partial(asyncio.open_connection, "127.0.0.1", port)
            statuses.append((await client.request("GET", "/metrics")).status)

    assert statuses == [403, 200]


async def test_standalone_manager_checks_each_listener(
    make_manager: MakeManager, tmp_path: Path
) -> None:
    files, port, health_port = make_manager(), free_port(), free_port()
    pem = make_certificates(tmp_path)
    context = create_context(pem / "ca.pem")
    context.load_cert_chain(pem / "client.pem", pem / "client-key.pem")
    holder = Principal(PrincipalKind.CERTIFICATE, "client", address="127.0.0.1")
    anonymous = Principal(PrincipalKind.ANONYMOUS, "127.0.0.1", address="127.0.0.1")
    tls, health = Client(files.socket), Client(files.socket)
    tls.open = lambda: asyncio.open_connection("127.0.0.1", port, ssl=context)
    health.open = lambda: asyncio.open_connection("127.0.0.1", health_port)

    async with run_manager(
        files,
        peers=(files.address,),
        hosts=(TcpAddress("127.0.0.1", port),),
        tls=TlsFiles(pem / "server.pem", pem / "server-key.pem", pem / "ca.pem", verify=True),
        health=f"127.0.0.1:{health_port}",
    ) as manager:
        manager.audit.refused = {"SystemVersion", "NodeInspect", "Metrics"}

        replies = [
            await send(tls, "GET", "/version"),
            await send(tls, "GET", "/info"),
            await send(tls, "POST", "/services/create", service("web")),
            await send(manager.client, "GET", "/nodes/a"),
            await send(health, "GET", "/metrics"),
            await send(tls, "GET", "/openapi.json"),
        ]

        assert [reply.status for reply in replies] == [403, 200, 201, 403, 403, 200]
        assert [record for record in await manager.audit.take(7) if record[1] != SYSTEM] == [
            ("SystemVersion", holder, "", "refused"),
            ("SystemInfo", holder, "", "succeeded"),
            ("ServiceCreate", holder, "", "succeeded"),
            ("NodeInspect", ME, "a", "refused"),
            ("Metrics", anonymous, "", "refused"),
            ("OpenApi", holder, "", "succeeded"),
        ]
        validate(replies[-1].json())
        assert "/cluster/status" in replies[-1].json()["paths"]


@pytest.fixture
def old_manager(make_manager: MakeManager) -> ManagerProcess:
    """Provide a manager of release 0.2.0 that is not started yet."""
    manager = make_manager()
    manager.release = cache_release("0.2.0")
    return manager


async def test_older_leader_records_the_author(
    make_manager: MakeManager, old_manager: ManagerProcess
) -> None:
    await asyncio.to_thread(old_manager.init)
    async with (
        run_follower(make_manager(), old_manager) as follower,
        run_daemon(follower.files, FakeAuditLog()) as client,
    ):
        assert (await send(client, "POST", "/services/create", service("web"))).status == 201

        assert await get_author(Client(old_manager.socket), "web") == ME.name


async def test_older_hop_reports_an_author_but_never_a_principal(
    make_manager: MakeManager, old_manager: ManagerProcess
) -> None:
    """An older daemon inserts only the author, and passes on the client's `Skep-Principal`."""
    inserted = "Skep-Author: ann@host\r\n"
    ann = Principal(PrincipalKind.UNVERIFIED, "ann@host")
    await asyncio.to_thread(old_manager.init)
    async with run_follower(make_manager(), old_manager) as leader:
        while not await wait_for_voters(leader.client):  # a leader that stops hands over
            await asyncio.to_thread(old_manager.stop)
            await asyncio.to_thread(old_manager.start)
            await wait_for_voters(Client(old_manager.socket))

        for name, client in (("remote", Client(old_manager.socket)), ("local", leader.client)):
            forget(leader.audit)
            await send(client, "POST", "/services/create", service(name), inserted)

            assert await leader.audit.take() == [("ServiceCreate", ann, "", "succeeded")]
            assert await get_author(leader.client, name) == "ann@host"
