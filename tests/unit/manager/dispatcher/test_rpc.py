"""The dispatcher's gRPC service: sessions, heartbeats and redirects to the leader."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from manager.caller import CallerCertificate, current_caller, current_certificate
from manager.dispatcher.agent_sessions import AgentSessions, NoSession
from manager.dispatcher.core.session_info import WeightedPeer, build_cluster_info
from manager.dispatcher.rpc import HANDLERS
from manager.raft.proposals import NotLeader
from manager.server.rpc_handlers import add_handlers
from manager.state.objects.cluster import Cluster
from manager.state.objects.node import ManagerMember, Node
from protos.skep.v1.dispatcher_pb2 import (
    ApiValue,
    ConnectionCount,
    ConnectionCounts,
    HeartbeatRequest,
    NodeRole,
    PauseRequest,
    SessionMessage,
    SessionRequest,
    UsageReport,
    UsageSample,
)
from skep.api.errors import InvalidArgument, Unsupported
from skep.api.swarm_errors import NoLeader
from skep.api.types.deploys.connections import ConnectionCount as Count
from skep.api.types.nodes import NodeDescription
from skep.pki.certificates import CertificateRole, Identity
from skep.transport.server import FeedResponse, RpcServer
from tests.fakes.clock import FakeClock
from tests.fakes.features_env import begin_term, create_features_env
from tests.fakes.small_cluster import SmallCluster, small_cluster

DESCRIPTION = ApiValue(version=1, msgpack=msgspec.msgpack.encode(NodeDescription(Hostname="box")))


def context(peer: str = "10.9.8.7") -> Any:
    """Return the context of a call from a host."""
    return SimpleNamespace(connection=SimpleNamespace(peer_host=peer))


class Dispatcher:
    """Calls the dispatcher's handlers as the server does, with encoded requests."""

    def __init__(self, cluster=None, sessions=None, leader=None) -> None:
        env = create_features_env(cluster and cluster.store, FakeClock(), get_leader=lambda: leader)
        if sessions is not None:
            begin_term(env, [sessions])
        self._server = RpcServer(None, None)
        add_handlers(self._server, HANDLERS, env)

    def __getattr__(self, name: str):
        method, handler, _ = self._server.handlers[f"/skep.v1.Dispatcher/{name}"]
        return lambda request, call: _call(method, handler, request, call)


def _call(method, handler, request, call):
    return handler(method.decode_request(request.SerializeToString()), call)


def _create_dispatcher(cluster: SmallCluster) -> tuple[Dispatcher, AgentSessions]:
    sessions = AgentSessions("m1", cluster.store, FakeClock())
    return Dispatcher(cluster, sessions), sessions


def _call_as(node_id: str) -> None:
    current_caller.set(Identity(node_id, CertificateRole.WORKER, "c1"))
    current_certificate.set(CallerCertificate("key", is_expired=False))


async def _first(session: Awaitable[Any]) -> SessionMessage:
    async with asyncio.timeout(5):
        result = await session
    if isinstance(result, FeedResponse):
        (result,) = result.encode(next(result.feed.read()))
    return result


def _session(dispatcher: Dispatcher, call: Any, **request: Any) -> Awaitable[Any]:
    return dispatcher.Session(SessionRequest(**{"description": DESCRIPTION, **request}), call)


async def test_probe_names_the_leader_and_registers_nothing() -> None:
    async with small_cluster(workers=1) as cluster:
        sessions = AgentSessions("m1", cluster.store, FakeClock())
        leader = WeightedPeer("m1", "10.0.0.1:2377", 1)
        dispatcher = Dispatcher(cluster, sessions, leader)
        _call_as("w1")

        message = await _first(_session(dispatcher, context(), is_probe=True))

        assert (message.leader.address, len(sessions)) == (leader.address, 0)


def test_successor_is_the_follower_with_the_lowest_raft_id() -> None:
    managers = [
        Node(id=f"m{raft_id}", manager=ManagerMember(raft_id=raft_id, address=f"host{raft_id}:1"))
        for raft_id in (9, 1, 5)
    ]

    assert build_cluster_info(Cluster(id="c"), managers, "m1").successor_address == "host5:1"
    assert build_cluster_info(Cluster(id="c"), managers[:1], "m9").successor_address == ""


async def test_session_registers_the_callers_node() -> None:
    async with small_cluster(workers=1) as cluster:
        dispatcher, _ = _create_dispatcher(cluster)
        _call_as("w1")

        message = await _first(_session(dispatcher, context()))

        node = cluster.node("w1")
        assert (
            node.description.Hostname,
            node.status.Addr,
            node.status.State,
        ) == ("box", "10.9.8.7", "ready")
        assert (message.heartbeat_period_ms, message.role) == (5000, NodeRole.NODE_ROLE_WORKER)
        assert [manager.address for manager in message.managers] == ["10.0.0.1:2377"]
        assert message.root_certificates.startswith(b"-----BEGIN CERTIFICATE-----")


@pytest.mark.parametrize(
    ("peer", "advertised", "address"),
    [
        ("10.9.8.7", "192.0.2.1", "192.0.2.1"),
        ("fd00::7", "", "fd00::7"),
        ("10.9.8.7", "", "10.9.8.7"),
    ],
)
async def test_address_is_the_advertised_one_or_else_the_peers(
    peer: str, advertised: str, address: str
) -> None:
    async with small_cluster(workers=1) as cluster:
        dispatcher, _ = _create_dispatcher(cluster)
        _call_as("w1")

        await _first(_session(dispatcher, context(peer), address=advertised))

        assert address == cluster.node("w1").status.Addr


async def test_heartbeat_needs_the_nodes_own_session() -> None:
    async with small_cluster(workers=2) as cluster:
        dispatcher, _ = _create_dispatcher(cluster)
        _call_as("w1")
        session = (await _first(_session(dispatcher, context()))).session_id

        assert (
            dispatcher.Heartbeat(HeartbeatRequest(session_id=session), context())
        ).period_ms == 5000
        await dispatcher.Pause(PauseRequest(session_id=session), context())
        _call_as("w2")
        with pytest.raises(NoSession):
            dispatcher.Heartbeat(HeartbeatRequest(session_id=session), context())
        with pytest.raises(NoSession):
            await dispatcher.Pause(PauseRequest(session_id=session), context())


async def test_heartbeat_reports_connection_counts_and_returns_the_counted_services() -> None:
    """A node of an older release reports no counts, which differs from counts of zero."""
    async with small_cluster(workers=1) as cluster:
        dispatcher, sessions = _create_dispatcher(cluster)
        _call_as("w1")
        session = (await _first(_session(dispatcher, context()))).session_id
        sessions.connections.services = ("s1",)
        counted = ConnectionCount(task_id="t", port=80, begun=9, refused=2, unanswered=1)

        counts = ConnectionCounts(counts=[counted])
        request = HeartbeatRequest(session_id=session, connections=counts)
        response = dispatcher.Heartbeat(request, context())

        assert [*response.counted_services] == ["s1"]
        assert sessions.connections.get_counts({"t"}) == {("w1", "t", 80): Count(9, 2, 1)}
        assert not sessions.connections.nodes_without_counts
        dispatcher.Heartbeat(HeartbeatRequest(session_id=session), context())
        assert (
            sessions.connections.get_counts({"t"}),
            sessions.connections.nodes_without_counts,
        ) == ({}, {"w1"})


async def test_follower_redirects_agents_to_the_leader() -> None:
    leader = WeightedPeer("m7", "10.0.0.7:2377", 4)
    dispatcher = Dispatcher(leader=leader)
    _call_as("w1")

    message = await _first(_session(dispatcher, context()))

    assert (message.leader.node_id, message.leader.address) == ("m7", "10.0.0.7:2377")
    with pytest.raises(NotLeader):
        dispatcher.Heartbeat(HeartbeatRequest(session_id="x"), context())
    with pytest.raises(NotLeader):
        await dispatcher.Pause(PauseRequest(session_id="x"), context())


async def test_session_fails_without_a_leader() -> None:
    dispatcher = Dispatcher()
    _call_as("w1")

    with pytest.raises(NoLeader):
        await _first(_session(dispatcher, context()))


@pytest.mark.parametrize(
    ("description", "error"),
    [
        (ApiValue(version=1, msgpack=b"\xc1"), InvalidArgument),
        (ApiValue(version=1, msgpack=msgspec.msgpack.encode({"Hostname": 7})), InvalidArgument),
        (ApiValue(version=9, msgpack=b""), Unsupported),
    ],
)
async def test_invalid_descriptions_are_refused(
    description: ApiValue, error: type[Exception]
) -> None:
    async with small_cluster(workers=1) as cluster:
        dispatcher, sessions = _create_dispatcher(cluster)
        _call_as("w1")

        with pytest.raises(error):
            await _first(_session(dispatcher, context(), description=description))

        assert len(sessions) == 0


async def test_usage_is_recorded_only_from_a_current_session() -> None:
    async with small_cluster(workers=1) as cluster:
        dispatcher, sessions = _create_dispatcher(cluster)
        _call_as("w1")
        session = (await _first(_session(dispatcher, context()))).session_id
        usage = UsageReport(node=UsageSample(window_s=5, cpu_cores=2))

        with pytest.raises(NoSession):
            dispatcher.Heartbeat(HeartbeatRequest(session_id="old", usage=usage), context())
        assert sessions.stats.nodes.list_ids() == []
        dispatcher.Heartbeat(HeartbeatRequest(session_id=session, usage=usage), context())
        assert sessions.stats.nodes.list_ids() == ["w1"]


async def test_malformed_traffic_is_noted_and_does_not_fail_the_heartbeat() -> None:
    async with small_cluster(workers=1) as cluster:
        dispatcher, sessions = _create_dispatcher(cluster)
        _call_as("w1")
        session = (await _first(_session(dispatcher, context()))).session_id

        dispatcher.Heartbeat(HeartbeatRequest(session_id=session, traffic=[b"\xc1"]), context())
        assert list(sessions.stats.traffic_problems) == ["w1"]
        dispatcher.Heartbeat(HeartbeatRequest(session_id=session, traffic=[b"\x80"]), context())
        assert sessions.stats.traffic_problems == {}
