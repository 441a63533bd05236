"""A stolen worker certificate gives access to that node's data, and to no other node's.

The tests use real gRPC and the real `AuthInterceptor`; the other nodes are simulated.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from typing import TypeVar

import pytest
import pytest_asyncio

from agent.link.link import Link
from agent.link.messages import SessionMessage, SessionRequest, watch_session
from agent.tasks.assignments_wire import assignments_from_wire, statuses_to_wire
from agent.tasks.log_messages import PublishLogsMessage, chunks_to_wire
from manager.allocator.network_keys import NetworkKeyLoop
from manager.dispatcher.agent_sessions import NoSession
from manager.dispatcher.overlays import OverlayLoop
from manager.features import FEATURES
from manager.logs.broker import LogBroker, SubscriptionClosed
from manager.logs.core.selection import LogSelector
from manager.rollouts.analysis.core.reports import GatewayReports
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.server.rpc_handlers import add_handlers
from manager.state.objects.task import Task
from manager.tunnel.broker import NodeBroker, SubscriptionMessage
from protos import calls
from protos.skep.v1.dispatcher_pb2 import AssignmentsRequest, HeartbeatRequest
from skep.api.errors import Forbidden, Internal, InvalidArgument
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.monitoring.logs import LogOptions
from skep.api.types.nodes import NodeDescription, NodeRole
from skep.api.types.secrets import FileTarget, SecretReference, SecretSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import Placement, TaskSpec, TaskState, TaskStatus
from skep.api.wire_version import VERSION
from skep.pki.certificates import CertificateRole, Identity
from skep.transport.server import RpcServer
from tests.fakes.features_env import begin_term, create_features_env
from tests.fakes.members import FakeNodeLookup
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.rpc.servers import build_server, open_link, serve_on_loopback
from tests.support.authority import Authority

SECRET_DATA = b"correct horse battery staple"
CLUSTER = "cluster1"
T = TypeVar("T")


@dataclass
class Harness:
    """A cluster whose node w1 has a secret, and a client with w2's stolen certificate."""

    cluster: ServiceCluster
    members: FakeNodeLookup
    broker: LogBroker
    nodes: NodeBroker
    task: Task
    thief: Link

    @property
    def victims_session(self) -> str:
        """The session of w1."""
        return self.cluster.agents["w1"].session_id

    async def report(self, session_id: str, statuses: dict[str, TaskStatus]) -> None:
        await self.thief.call(calls.REPORT_TASKS, statuses_to_wire(session_id, statuses))

    async def assignments(self, session_id: str):
        request = AssignmentsRequest(session_id=session_id, version=VERSION)
        async for message in self.thief.watch(calls.WATCH_ASSIGNMENTS, request):
            yield assignments_from_wire(message)

    async def register(self) -> str:
        """Open a session of w2 and return its ID."""
        request = SessionRequest(description=NodeDescription(Hostname="host-w1"))
        first = await anext(watch_session(self.thief, request))
        assert isinstance(first, SessionMessage)
        assert NodeRole.WORKER is first.role
        return first.session_id


@pytest_asyncio.fixture
async def harness() -> AsyncIterator[Harness]:
    """Yield the cluster, with its manager listening on a port."""
    async with AsyncExitStack() as stack:
        cluster = await stack.enter_async_context(service_cluster(workers=2))
        service_id = await _create_service_with_secret(cluster)
        await cluster.settle(lambda: len(cluster.running(service_id)) == 1)
        # While w2 has a session, a second machine with its certificate is refused as a clone.
        cluster.sessions.mark_disconnected("w2", cluster.agents["w2"].session_id)
        authority, members = Authority(), FakeNodeLookup()
        root = authority.certificate
        nodes = NodeBroker(cluster.sessions)
        broker = LogBroker(cluster.store, cluster.clock, nodes)
        credentials = authority.issue(Identity("m1", CertificateRole.MANAGER, CLUSTER)).credentials(
            root
        )
        server = build_server(CLUSTER, credentials, members, {})
        _add_handlers(server, cluster, broker, nodes)
        address = await stack.enter_async_context(serve_on_loopback(server))
        stolen = authority.issue(Identity("w2", CertificateRole.WORKER, CLUSTER)).credentials(root)
        thief = open_link(address, stolen)
        stack.push_async_callback(thief.connection.close)
        yield Harness(cluster, members, broker, nodes, cluster.running(service_id)[0], thief)


async def _create_service_with_secret(cluster: ServiceCluster) -> str:
    """Create a service on w1 that uses the secret; return its ID."""
    secret = await create_object(
        cluster.cluster.env, SECRET, SecretSpec(Name="pw", Data=SECRET_DATA)
    )
    reference = SecretReference(File=FileTarget(Name="pw"), SecretID=secret.ID, SecretName="pw")
    task = TaskSpec(
        ContainerSpec=ContainerSpec(Image="busybox", Secrets=[reference]),
        Placement=Placement(Constraints=["node.id==w1"]),
    )
    return await cluster.create(ServiceSpec(Name="keeper", TaskTemplate=task))


def _add_handlers(
    server: RpcServer, cluster: ServiceCluster, broker: LogBroker, nodes: NodeBroker
) -> None:
    overlays = OverlayLoop(cluster.store, cluster.clock, cluster.sessions)
    keys = NetworkKeyLoop(cluster.store, cluster.clock, lambda: 0, lambda: bytes(32))
    env = create_features_env(cluster.store, cluster.clock)
    begin_term(
        env, (cluster.sessions, cluster.dispatch, broker, nodes, overlays, keys, GatewayReports())
    )
    add_handlers(server, (handler for feature in FEATURES for handler in feature.handlers), env)


async def test_session_id_of_another_node_is_rejected(harness: Harness) -> None:
    session = harness.victims_session
    thief = harness.thief
    rows = [
        *(calls.HEARTBEAT, calls.CONFIRM_OVERLAYS, calls.WAIT_SETTLED, calls.ATTACH),
        *(calls.KEEP_ATTACHMENTS, calls.RENEW_KEYS),
    ]
    streams = [calls.WATCH_ASSIGNMENTS, calls.WATCH_OVERLAYS, calls.WATCH_ORDERS]
    attempts: list[Awaitable[object]] = [
        *(thief.call(row, row.request(session_id=session)) for row in rows),
        *(_first(thief.watch(row, row.request(session_id=session))) for row in streams),
        harness.report(session, {harness.task.id: TaskStatus(State=TaskState.FAILED)}),
    ]

    for attempt in attempts:
        with pytest.raises(NoSession):
            await attempt


async def test_node_receives_only_its_own_assignments(harness: Harness) -> None:
    """Reporting the other node's hostname makes no difference."""
    session = await harness.register()

    first = await _first(harness.assignments(session))

    assert ([*first.items], first.is_complete) == ([], True)


async def test_tasks_of_other_nodes_cannot_be_reported_on(harness: Harness) -> None:
    session = await harness.register()

    for state in (TaskState.RUNNING, TaskState.FAILED, TaskState.SHUTDOWN):
        with pytest.raises(Forbidden, match="is not assigned to node w2"):
            await harness.report(session, {harness.task.id: TaskStatus(State=state)})

    (task,) = harness.cluster.tasks(harness.task.service_id)
    assert harness.task == task


@pytest.mark.parametrize("state", [TaskState.ORPHANED, TaskState.REMOVE, TaskState.NEW])
async def test_manager_only_task_states_are_refused(harness: Harness, state: TaskState) -> None:
    session = await harness.register()

    with pytest.raises(InvalidArgument, match="does not report the state"):
        await harness.report(session, {harness.task.id: TaskStatus(State=state)})


async def test_oversized_task_status_is_refused(harness: Harness) -> None:
    """Every manager would have to store the status."""
    session = await harness.register()
    status = TaskStatus(State=TaskState.FAILED, Err="x" * (1 << 19))

    with pytest.raises(InvalidArgument, match="262144 at most"):
        await harness.report(session, {"t": status})


async def test_logs_of_another_nodes_subscription_cannot_be_forged(harness: Harness) -> None:
    listener = asyncio.create_task(_first_subscription(harness))
    selection = LogSelector(service_ids=frozenset({harness.task.service_id}))
    reading = harness.broker.read(selection, LogOptions(follow=True))
    reader = asyncio.ensure_future(anext(reading))
    subscription = await listener

    async def forged() -> AsyncIterator[PublishLogsMessage]:
        yield PublishLogsMessage(data=b"forged")

    # If the refusal races with a write, gRPC reports the failed write instead.
    with pytest.raises((SubscriptionClosed, Internal)):
        await harness.thief.upload(
            calls.PUBLISH_LOGS, chunks_to_wire("any", subscription.reading_id, forged())
        )

    assert not reader.done()
    reader.cancel()
    with suppress(asyncio.CancelledError):
        await reader


async def test_stale_call_does_not_close_the_current_assignment_stream(harness: Harness) -> None:
    """A call from the previous session arrives after the next session has started."""
    old_session = await harness.register()
    session = await harness.register()
    stream = harness.assignments(session)
    await anext(stream)

    with pytest.raises(NoSession):
        await _first(harness.assignments(old_session))

    await harness.cluster.create(
        ServiceSpec(
            Name="here",
            TaskTemplate=TaskSpec(
                ContainerSpec=ContainerSpec(Image="busybox"),
                Placement=Placement(Constraints=["node.id==w2"]),
            ),
        )
    )
    async with asyncio.timeout(10):
        message = await anext(stream)
    assert [item.ServiceName for item in message.items if isinstance(item, AssignedTask)] == [
        "here"
    ]


async def test_removed_node_is_refused(harness: Harness) -> None:
    session = await harness.register()
    harness.members.removed.add("w2")

    with pytest.raises(Forbidden, match="was removed"):
        await harness.thief.call(calls.HEARTBEAT, HeartbeatRequest(session_id=session))


async def _first_subscription(harness: Harness) -> SubscriptionMessage:
    """Return the first log subscription that w1 receives."""
    async for subscription in harness.nodes.listen("w1", harness.victims_session):
        return subscription
    raise AssertionError


async def _first(stream: AsyncIterator[T]) -> T:
    async with asyncio.timeout(10):
        return await anext(stream)
