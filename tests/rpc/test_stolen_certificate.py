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

from agent.adapters.dispatcher_client import GrpcDispatchers
from agent.ports.dispatcher import (
    DispatcherClient,
    PublishLogsMessage,
    SessionMessage,
    SessionRequest,
)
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
from skep.api.errors import Forbidden, Internal, InvalidArgument
from skep.api.types.assignments import AssignedTask
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.logs import LogOptions
from skep.api.types.nodes import NodeDescription, NodeRole
from skep.api.types.secrets import FileTarget, SecretReference, SecretSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import Placement, TaskSpec, TaskState, TaskStatus
from skep.pki.certificates import CertificateRole, Identity
from skep.transport.server import RpcServer
from tests.fakes.features_env import begin_term, create_features_env
from tests.fakes.members import FakeNodeLookup
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.rpc.servers import build_server, serve_on_loopback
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
    thief: DispatcherClient

    @property
    def victims_session(self) -> str:
        """The session of w1."""
        return self.cluster.agents["w1"].session_id

    async def register(self) -> str:
        """Open a session of w2 and return its ID."""
        request = SessionRequest(description=NodeDescription(Hostname="host-w1"))
        first = await anext(self.thief.session(request))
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
        thief = GrpcDispatchers().connect(address, stolen)
        stack.push_async_callback(thief.close)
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
    calls: list[Awaitable[object]] = [
        thief.heartbeat(session, 5),
        _first(thief.assignments(session)),
        _first(thief.overlays(session)),
        _first(thief.listen_for_requests(session)),
        thief.update_task_status(session, {harness.task.id: TaskStatus(State=TaskState.FAILED)}),
        thief.confirm_overlays(session, 1 << 40),
        thief.wait_overlays_settled(session, 1.0),
        thief.attach(session, "container", "net", (), ()),
        thief.keep_attachments(session, ()),
        thief.renew_keys(session),
    ]

    for call in calls:
        with pytest.raises(NoSession):
            await call


async def test_node_receives_only_its_own_assignments(harness: Harness) -> None:
    """Reporting the other node's hostname makes no difference."""
    session = await harness.register()

    first = await _first(harness.thief.assignments(session))

    assert ([*first.items], first.is_complete) == ([], True)


async def test_tasks_of_other_nodes_cannot_be_reported_on(harness: Harness) -> None:
    session = await harness.register()

    for state in (TaskState.RUNNING, TaskState.FAILED, TaskState.SHUTDOWN):
        with pytest.raises(Forbidden, match="is not assigned to node w2"):
            await harness.thief.update_task_status(
                session, {harness.task.id: TaskStatus(State=state)}
            )

    (task,) = harness.cluster.tasks(harness.task.service_id)
    assert harness.task == task


@pytest.mark.parametrize("state", [TaskState.ORPHANED, TaskState.REMOVE, TaskState.NEW])
async def test_manager_only_task_states_are_refused(harness: Harness, state: TaskState) -> None:
    session = await harness.register()

    with pytest.raises(InvalidArgument, match="does not report the state"):
        await harness.thief.update_task_status(session, {harness.task.id: TaskStatus(State=state)})


async def test_oversized_task_status_is_refused(harness: Harness) -> None:
    """Every manager would have to store the status."""
    session = await harness.register()
    status = TaskStatus(State=TaskState.FAILED, Err="x" * (1 << 19))

    with pytest.raises(InvalidArgument, match="262144 at most"):
        await harness.thief.update_task_status(session, {"t": status})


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
        await harness.thief.publish_logs("any", subscription.reading_id, forged())

    assert not reader.done()
    reader.cancel()
    with suppress(asyncio.CancelledError):
        await reader


async def test_stale_call_does_not_close_the_current_assignment_stream(harness: Harness) -> None:
    """A call from the previous session arrives after the next session has started."""
    old_session = await harness.register()
    session = await harness.register()
    stream = harness.thief.assignments(session)
    await anext(stream)

    with pytest.raises(NoSession):
        await _first(harness.thief.assignments(old_session))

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
        await harness.thief.heartbeat(session, 5)


async def _first_subscription(harness: Harness) -> SubscriptionMessage:
    """Return the first log subscription that w1 receives."""
    async for subscription in harness.nodes.listen("w1", harness.victims_session):
        return subscription
    raise AssertionError


async def _first(stream: AsyncIterator[T]) -> T:
    async with asyncio.timeout(10):
        return await anext(stream)
