"""A follower's relay and a node's client of it, with real TLS on loopback."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import dataclass

import pytest

from agent.link.relay_client import GrpcRelays
from manager.dispatcher.core.session_info import WeightedPeer
from manager.relay.rpc import NotRelayed, RelayService
from manager.server.rpc_auth import ROLES_BY_METHOD
from protos.errors import translate_rpc_errors
from skep.api.errors import Forbidden, Unavailable, Unsupported
from skep.pki.certificates import CertificateRole, Identity
from skep.pki.channels import RELAYED_SCHEME, Credentials, open_channel
from skep.transport.methods import RpcMethod
from skep.transport.server import RpcServer, ServerCall
from tests.fakes.leadership import FakeLeadership
from tests.rpc.servers import build_open_server, build_server, serve_on_loopback
from tests.support.authority import Authority
from tests.support.waiting import until


class Nodes:
    """Knows one removed node."""

    def is_removed(self, node_id: str) -> bool:
        return node_id == "removed"

    def is_demoted(self, node_id: str, valid_from: object) -> bool:
        return False


@dataclass
class Harness:
    """A leader, a follower that relays to it, and a node's client."""

    authority: Authority
    relays: GrpcRelays
    leadership: FakeLeadership
    leader_server: RpcServer
    leader: str
    follower: str = ""

    def issue(self, node_id: str, role: CertificateRole = CertificateRole.WORKER) -> Credentials:
        issued = self.authority.issue(Identity(node_id, role, "c1"))
        return issued.credentials(self.authority.certificate)

    def open(self, node_id: str = "w1", leader: str = ""):
        return self.relays.open(self.follower, leader or self.leader, self.issue(node_id))


@pytest.fixture
async def harness() -> AsyncIterator[Harness]:
    def describe_peer(_request: bytes, call: ServerCall) -> bytes:
        subject = call.connection.socket.getpeercert()["subject"]
        name = dict(pair for (pair,) in subject)["commonName"]
        return f"{name}@{call.connection.peer_host}".encode()

    authority = Authority()
    issued = authority.issue(Identity("m1", CertificateRole.MANAGER, "c1"))
    credentials = issued.credentials(authority.certificate)
    leader_server = build_open_server(credentials)
    leader_server.add_method(RpcMethod("/t/Echo"), lambda request, _call: request)
    leader_server.add_method(RpcMethod("/t/Peer"), describe_peer)
    async with AsyncExitStack() as stack:
        leader = await stack.enter_async_context(serve_on_loopback(leader_server))
        leadership = FakeLeadership(is_leader=False, leader_address=leader)
        harness = Harness(authority, GrpcRelays(), leadership, leader_server, leader)
        service = RelayService("m2", leadership, lambda: WeightedPeer("m1", leader, 1), str.upper)
        follower = build_server("c1", credentials, Nodes(), {"skep.v1.Relay": service})
        harness.follower = await stack.enter_async_context(serve_on_loopback(follower))
        stack.push_async_callback(harness.relays.close)
        yield harness


async def test_leader_sees_the_nodes_certificate_and_not_the_relays_address(
    harness: Harness,
) -> None:
    async with (
        harness.open() as route,
        open_channel(route.dial_address, harness.issue("w1")) as channel,
    ):
        assert await channel.unary_unary("/t/Peer")(b"") == b"w1@"
        assert (route.node_name, route.relay_name, route.leader_name) == ("W1", "M2", "M1")


async def test_large_messages_pass_on_several_connections(harness: Harness) -> None:
    async def is_echoed(address: str) -> bool:
        data = os.urandom(1_500_000)
        async with open_channel(address, harness.issue("w1")) as channel:
            return await channel.unary_unary("/t/Echo")(data) == data

    async with harness.open() as route:
        assert await asyncio.gather(*map(is_echoed, [route.dial_address] * 2)) == [True, True]

    await until(lambda: not harness.leader_server.connections)


async def test_connection_outlasts_its_route_but_not_the_leader(harness: Harness) -> None:
    async with AsyncExitStack() as stack:
        async with harness.open() as route:
            channel = open_channel(route.dial_address, harness.issue("w1"))
            echo = (await stack.enter_async_context(channel)).unary_unary("/t/Echo")
            await echo(b"")
        assert await echo(b"still") == b"still"

        harness.leadership.set_leader(is_leader=False, leader_address=None)

        await until(lambda: not harness.leader_server.connections)
        with pytest.raises(Unavailable), translate_rpc_errors():
            await echo(b"")


async def test_relay_leads_only_to_the_leader(harness: Harness) -> None:
    with pytest.raises(Unavailable, match=f"follows the leader at {harness.leader}"):
        async with harness.open(leader=harness.follower):
            pass


async def test_relay_is_only_for_members(harness: Harness) -> None:
    assert CertificateRole.JOIN not in ROLES_BY_METHOD["/skep.v1.Relay/Connect"]
    with pytest.raises(Forbidden):
        async with harness.open("removed"):
            pass


async def test_streams_are_limited_for_each_node_and_in_all(harness: Harness, monkeypatch) -> None:
    monkeypatch.setattr("manager.relay.rpc.MAX_STREAMS_PER_NODE", 1)
    monkeypatch.setattr("manager.relay.rpc.MAX_STREAMS", 2)
    async with harness.open("w1"), harness.open("w2"):
        for node_id, reason in (("w1", "1 connections of this node"), ("w3", "2 connections")):
            with pytest.raises(NotRelayed, match=reason):
                async with harness.open(node_id):
                    pass


async def test_manager_without_the_service_refuses(harness: Harness) -> None:
    with pytest.raises(Unsupported):
        async with harness.relays.open(harness.leader, harness.leader, harness.issue("w1")):
            pass


async def test_connection_ends_when_the_relay_falls_silent(harness: Harness, monkeypatch) -> None:
    monkeypatch.setattr("manager.relay.rpc._KEEPALIVE_S", 3600)
    monkeypatch.setattr("agent.link.relay_client._CHECK_INTERVAL_S", 0.01)
    monkeypatch.setattr("skep.transport.listener.HANDSHAKE_TIMEOUT_S", 3600)
    async with harness.open() as route:
        path = "\0" + route.dial_address.removeprefix(RELAYED_SCHEME)
        reader, writer = await asyncio.open_unix_connection(path)

        assert await reader.read() == b""
        writer.close()


async def test_other_processes_cannot_use_the_route(harness: Harness) -> None:
    script = (
        "import socket, sys; s = socket.socket(socket.AF_UNIX); "
        "s.connect('\\0' + sys.argv[1]); s.recv(1)"
    )
    async with harness.open() as route:
        name = route.dial_address.removeprefix(RELAYED_SCHEME)
        other = await asyncio.create_subprocess_exec(sys.executable, "-c", script, name)

        async with asyncio.timeout(8):  # the leader would wait longer for a handshake
            assert await other.wait() == 0
