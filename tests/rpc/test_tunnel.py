"""Requests through a manager's forwarder, real gRPC and a node's tunnel server, to a small API."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest
import pytest_asyncio
from fastapi import Request
from msgspec.structs import replace

from agent.tunnel.dialer import TunnelDialer, serve_tunnel
from agent.tunnel.server import TunnelServer
from manager.dispatcher.agent_sessions import AgentSessions
from manager.state.objects.task import Task
from manager.tunnel import tunnels as tunnels_module
from manager.tunnel.broker import NodeBroker
from manager.tunnel.forwarder import TunnelForwarder
from manager.tunnel.rpc import TunnelService, order_dial
from manager.tunnel.tunnels import Tunnels
from protos import calls
from protos.skep.v1.logs_pb2 import DialTarget, LogsOrder
from protos.skep.v1.tunnel_pb2 import RequestHead
from skep.api.access.control import ALLOW_ALL
from skep.api.errors import Conflict, Forbidden
from skep.api.http.app import Api
from skep.api.http.bodies import JsonResponse, StreamResponse
from skep.api.http.hijack import Duplex, UpgradeResponse
from skep.api.http.principals import get_principal
from skep.api.http.routing import Router
from skep.api.ids import new_exec_id
from skep.api.types.nodes import NodeState, NodeStatus
from skep.api.types.tasks import ContainerStatus, TaskState, TaskStatus
from skep.pki.certificates import CertificateRole, Identity
from skep.pki.channels import Credentials
from skep.pki.manager_channel import open_manager_channel
from skep.process.tasks import cancel
from tests.api.served import Client, serve, shut_write
from tests.fakes.clock import FakeClock
from tests.fakes.link import fake_link
from tests.fakes.members import FakeNodeLookup
from tests.fakes.small_cluster import SmallCluster, small_cluster
from tests.rpc.auth_server import auth_server
from tests.rpc.servers import (
    build_server,
    serve_on_loopback,
)
from tests.support.authority import Authority
from tests.support.waiting import until
from tests.unit.manager.dispatcher.harness import ARRIVAL

CLUSTER = "cluster1"
CONTAINER = "c0" * 32
TASK = "task0001"
EXEC = new_exec_id(CONTAINER)
IDLE_TIMEOUT_S = 0.5

engine = Router()


@engine.get("/containers/{ref}/json")
async def inspect_container(ref: str, request: Request) -> JsonResponse:
    headers = sorted(request.headers)
    return JsonResponse({"Id": ref, "Uid": get_principal(request.scope).uid, "Headers": headers})


@engine.get("/containers/{ref}/logs")
async def fail_in_the_middle(ref: str) -> StreamResponse:
    async def chunks() -> AsyncIterator[bytes]:
        yield b"first"
        raise Conflict("the log is damaged")

    return StreamResponse(chunks())


@engine.get("/containers/{ref}/top")
@engine.post("/exec/{ref}/start")
async def echo(ref: str) -> UpgradeResponse:
    async def copy(client: Duplex) -> None:
        while data := await client.read():
            await client.write(data)

    return UpgradeResponse(copy)


@engine.get("/exec/{exec_id}/json")
async def inspect_exec(exec_id: str) -> JsonResponse:
    return JsonResponse({"ExitCode": 0})


@dataclass
class Harness:
    """A leader, and the node w1 with one task."""

    stack: AsyncExitStack
    cluster: SmallCluster
    authority: Authority
    directory: Path

    async def start(self) -> None:
        status = TaskStatus(
            State=TaskState.RUNNING, ContainerStatus=ContainerStatus(ContainerID=CONTAINER)
        )
        task = Task(id=TASK, service_name="web", slot=1, node_id="w1", status=status)
        await self.cluster.store.update(lambda tx: tx.tasks.create(task))
        self.sessions = AgentSessions("m1", self.cluster.store, FakeClock())
        self.broker = NodeBroker(self.sessions)
        server = build_server(CLUSTER, self.credentials("m1"), FakeNodeLookup(), {})
        self.address = await self.stack.enter_async_context(serve_on_loopback(server))
        self.tunnels = Tunnels(self.address, partial(self.order_dial, "m1", self.address))
        service = TunnelService(self.tunnels, lambda: self.broker, IDLE_TIMEOUT_S)
        server.add_service("skep.v1.Tunnel", service)
        self.client = await self.serve_api("first")

    async def serve_api(self, name: str) -> Client:
        """Serve a forwarder that remembers nothing yet, like that of another manager."""
        app = Api(ALLOW_ALL)
        app.add_forwarder(
            lambda inner: TunnelForwarder(inner, self.tunnels, self.cluster.store.view, ALLOW_ALL)
        )
        return await self.stack.enter_async_context(serve(app, self.directory / name))

    def credentials(self, node_id: str) -> Credentials:
        role = CertificateRole.MANAGER if node_id.startswith("m") else CertificateRole.WORKER
        issued = self.authority.issue(Identity(node_id, role, CLUSTER))
        return issued.credentials(self.authority.certificate)

    async def order_dial(self, caller: str, leader: str, node_id: str, address: str) -> None:
        connect = partial(open_manager_channel, credentials=self.credentials(caller))
        await order_dial(lambda: leader, connect, node_id, address)

    async def start_node(
        self, *, can_dial: bool = True, certificate_of: str = "w1"
    ) -> TunnelDialer:
        """Let w1 listen for orders, and dial with a node's certificate."""
        app = Api(ALLOW_ALL)
        app.include_router(engine)
        credentials = self.credentials(certificate_of)
        dialer = TunnelDialer(partial(serve_tunnel, TunnelServer(app), credentials=credentials))
        session_id = await self.sessions.register("w1", ARRIVAL)

        async def watch_orders(_request):
            async for order in self.broker.listen("w1", session_id, can_dial=can_dial):
                yield LogsOrder(dial=DialTarget(manager_id=order.manager_id, address=order.address))

        link = fake_link({calls.WATCH_ORDERS: watch_orders})
        loops = (anext(dialer.follow_orders(link)), dialer.run())
        self.stack.push_async_callback(cancel, *map(asyncio.ensure_future, loops))
        await until(lambda: self.broker.is_listening("w1"))
        return dialer

    async def start_exec(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        reader, writer = await self.client.open()
        self.stack.callback(writer.close)
        writer.write(b"POST /exec/%b/start HTTP/1.1\r\nConnection: Upgrade\r\n\r\n" % EXEC.encode())
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 101 ")
        return reader, writer


@pytest_asyncio.fixture
async def harness(tmp_path: Path) -> AsyncIterator[Harness]:
    async with small_cluster(workers=2) as cluster, AsyncExitStack() as stack:
        harness = Harness(stack, cluster, Authority(), tmp_path)
        await harness.start()
        yield harness


async def test_node_gets_the_principal_but_no_credentials(harness: Harness) -> None:
    await harness.start_node()
    headers = "User-Agent: test\r\nAuthorization: Bearer secret\r\n"

    reply = await harness.client.request("GET", "/containers/c0c0c0/json", headers=headers)

    assert reply.json() == {"Id": CONTAINER, "Uid": os.geteuid(), "Headers": ["user-agent"]}


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("POST", "/containers/create", 403),
        ("DELETE", f"/containers/{CONTAINER}", 403),
        ("GET", "/no/such/operation", 403),
        ("POST", f"/containers/{CONTAINER}/kill", 404),
    ],
)
async def test_node_refuses_other_operations(
    harness: Harness, method: str, path: str, status: int
) -> None:
    await harness.start_node()

    with closing(await harness.tunnels.open("w1", RequestHead(method=method, path=path))) as stream:
        assert (await stream.read_response()).status == status
        assert b"page not found" not in await stream.read()


async def test_node_cannot_hijack_the_connection_of_another_operation(harness: Harness) -> None:
    await harness.start_node()

    reply = await harness.client.request("GET", f"/containers/{CONTAINER}/top")

    assert (reply.status, reply.json()) == (
        500,
        {"message": "node fresh responded with the status 101"},
    )


async def test_worker_cannot_order_a_tunnel(harness: Harness) -> None:
    await harness.start_node()

    with pytest.raises(Forbidden):
        await harness.order_dial("w2", harness.address, "w1", harness.address)


async def test_only_the_addressed_node_can_answer(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tunnels_module, "_DIAL_TIMEOUT_S", 0.3)
    await harness.start_node(certificate_of="w2")

    reply = await harness.client.request("GET", f"/containers/{CONTAINER}/json")

    assert reply.status == 503
    assert f"check that it can reach {harness.address}" in reply.json()["message"]


async def test_silent_stream_outlasts_keepalives_and_the_idle_timeout(harness: Harness) -> None:
    await harness.start_node()
    reader, writer = await harness.start_exec()

    with pytest.raises(TimeoutError):  # longer than a ping and its time-out, in both directions
        await asyncio.wait_for(reader.read(1), 4.5)
    writer.write(b"still here")
    shut_write(writer)

    assert await reader.read() == b"still here"


async def test_idle_tunnel_closes_and_opens_again(harness: Harness) -> None:
    dialer = await harness.start_node()
    await harness.client.request("GET", f"/exec/{EXEC}/json")

    await until(lambda: not dialer._manager_ids)

    assert (await harness.client.request("GET", f"/exec/{EXEC}/json")).status == 200


async def test_exec_whose_tunnel_was_cut_has_no_exit_code_at_any_manager(harness: Harness) -> None:
    dialer = await harness.start_node()
    reader, _ = await harness.start_exec()

    dialer.prune_tunnels(["m2"])

    assert b"was lost" in await reader.read()
    for client in (harness.client, await harness.serve_api("second")):
        reply = await client.request("GET", f"/exec/{EXEC}/json")
        assert (reply.status, "incomplete" in reply.json()["message"]) == (503, True)


async def test_error_on_the_node_leaves_the_response_incomplete(harness: Harness) -> None:
    await harness.start_node()
    reader, writer = await harness.client.open()

    with closing(writer):
        writer.write(f"GET /containers/{TASK}/logs HTTP/1.1\r\n\r\n".encode())

        assert (await reader.read()).endswith(b"5\r\nfirst\r\n")


async def test_old_node_gives_a_clear_error(harness: Harness) -> None:
    await harness.start_node(can_dial=False)

    reply = await harness.client.request("GET", f"/containers/{CONTAINER}/top")

    assert (reply.status, reply.json()["message"]) == (
        409,
        f"cannot reach web.1.{TASK} on node fresh: it runs a release of Skep before 0.3.0; "
        "upgrade it, or run the command on that node",
    )


async def test_old_leader_gives_a_clear_error(harness: Harness) -> None:
    async with auth_server(harness.authority) as leader:
        with pytest.raises(Conflict, match="upgrade the managers"):
            await harness.order_dial("m1", leader.address, "w1", harness.address)


async def test_inspect_by_task_id_falls_back_to_the_task_while_its_node_is_down(
    harness: Harness,
) -> None:
    down = NodeStatus(State=NodeState.DOWN)
    await harness.cluster.change_node("w1", lambda node: replace(node, status=down))

    by_task = await harness.client.request("GET", f"/containers/{TASK}/json")
    by_container = await harness.client.request("GET", f"/containers/{CONTAINER}/json")

    assert (by_task.status, by_container.status) == (404, 503)
    assert by_task.json()["message"].endswith("on node host-w1: it is down")


async def test_streams_beyond_the_limit_are_refused(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tunnels_module, "MAX_STREAMS_PER_NODE", 1)
    await harness.start_node()
    await harness.start_exec()

    reply = await harness.client.request("GET", f"/exec/{EXEC}/json")

    assert (reply.status, "which is the limit" in reply.json()["message"]) == (503, True)
