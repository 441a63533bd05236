"""Fake dispatchers that send the messages a test queues, and record the agent's calls."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from agent.executor.core.assignments import AssignmentsMessage
from agent.link.link import Link
from agent.link.messages import LeaderRedirect, SessionMessage, SessionRequest
from agent.secrets.env import IdentityToken
from agent.tasks.log_messages import LogSubscriptionMessage, PublishLogsMessage
from skep.api.access.documents import AccessUpdate
from skep.api.errors import SkepError, Unavailable
from skep.api.types.deploys.connections import ConnectionCounts
from skep.api.types.monitoring.node_health import HealthReport
from skep.api.types.monitoring.traffic import TrafficReport
from skep.api.types.monitoring.usage import UsageReport
from skep.api.types.networking.gateway import GatewayReport
from skep.api.types.networking.overlay import AttachmentAddresses, OverlayUpdate, PropagationStatus
from skep.api.types.nodes import NodeAvailability, NodeRole
from skep.api.types.tasks import TaskStatus
from skep.pki.channels import Credentials
from tests.fakes.link import FakeConnection, fake_link
from tests.fakes.manager_wire import ManagerWire


def session_message(
    session_id: str = "s1",
    role: NodeRole = NodeRole.WORKER,
    managers: tuple[tuple[str, str], ...] = (("m1", "10.0.0.1:2377"),),
    *,
    renew: bool = False,
) -> SessionMessage:
    """Return a session message with defaults."""
    return SessionMessage(
        session_id=session_id,
        heartbeat_s=5.0,
        managers=managers,
        role=role,
        availability=NodeAvailability.ACTIVE,
        roots=b"roots",
        renew_certificate=renew,
    )


def _set_event() -> asyncio.Event:
    event = asyncio.Event()
    event.set()
    return event


@dataclass
class FakeManager:
    """A manager behind `link`. Its session yields `messages`; None ends the session."""

    messages: asyncio.Queue[SessionMessage | LeaderRedirect | SkepError | None] = field(
        default_factory=asyncio.Queue
    )
    registrations: list[SessionRequest] = field(default_factory=list)
    heartbeats: list[str] = field(default_factory=list)
    counts: list[ConnectionCounts | None] = field(default_factory=list)
    usage: list[UsageReport | None] = field(default_factory=list)
    traffic: list[TrafficReport] = field(default_factory=list)
    counted_services: tuple[str, ...] = ()
    leave_count: int = 0
    ping_count: int = 0
    ping_error: SkepError | None = None
    pauses: list[str] = field(default_factory=list)
    heartbeat_error: SkepError | None = None
    answers_heartbeats: bool = True
    assignment_messages: asyncio.Queue[AssignmentsMessage] = field(default_factory=asyncio.Queue)
    access_updates: asyncio.Queue[AccessUpdate] = field(default_factory=asyncio.Queue)
    overlay_streams: int = 0
    settled_tasks: list[str] = field(default_factory=list)
    settle_responses: list[PropagationStatus | SkepError] = field(default_factory=list)
    confirmed: list[int] = field(default_factory=list)
    draining: list[set[str]] = field(default_factory=list)
    health_reports: list[HealthReport] = field(default_factory=list)
    health_errors: list[SkepError] = field(default_factory=list)
    gateway_reports: list[GatewayReport] = field(default_factory=list)
    report_errors: list[SkepError] = field(default_factory=list)
    attachments: list[AttachmentAddresses] = field(default_factory=list)
    kept_attachments: list[set[tuple[str, str]]] = field(default_factory=list)
    renewals: int = 0
    overlay_updates: asyncio.Queue[OverlayUpdate] = field(default_factory=asyncio.Queue)
    reports: list[dict[str, TaskStatus]] = field(default_factory=list)
    report_error: SkepError | None = None
    subscriptions: asyncio.Queue[LogSubscriptionMessage] = field(default_factory=asyncio.Queue)
    published: dict[str, list[PublishLogsMessage | None]] = field(default_factory=dict)
    token_source: Callable[[str, str, int], IdentityToken] | None = None
    may_report: asyncio.Event = field(default_factory=_set_event)

    def link(self, clock=None, session_id: str = "s") -> Link:
        """Return the link of a session with this manager."""
        return fake_link(ManagerWire(self).handlers, clock, session_id)

    async def session(
        self, registration: SessionRequest
    ) -> AsyncIterator[SessionMessage | LeaderRedirect]:
        """Yield the queued messages."""
        self.registrations.append(registration)
        while (message := await self.messages.get()) is not None:
            if isinstance(message, SkepError):
                raise message
            yield message

    async def heartbeat(
        self,
        session_id: str,
        connections: ConnectionCounts | None = None,
        usage: UsageReport | None = None,
        traffic: Sequence[TrafficReport] = (),
    ) -> None:
        """Record the heartbeat."""
        if self.heartbeat_error is not None:
            raise self.heartbeat_error
        if not self.answers_heartbeats:
            await asyncio.Event().wait()
        self.heartbeats.append(session_id)
        self.counts.append(connections)
        self.usage.append(usage)
        self.traffic += traffic

    async def ping(self) -> None:
        """Count the ping."""
        self.ping_count += 1
        if self.ping_error is not None:
            raise self.ping_error

    async def pause(self, session_id: str) -> None:
        """Record the pause."""
        if self.heartbeat_error is not None:
            raise self.heartbeat_error
        self.pauses.append(session_id)

    async def leave(self) -> None:
        """Count the leave."""
        if self.heartbeat_error is not None:
            raise self.heartbeat_error
        self.leave_count += 1

    async def assignments(self) -> AsyncIterator[AssignmentsMessage]:
        """Yield the queued assignments."""
        while True:
            yield await self.assignment_messages.get()

    async def overlays(self) -> AsyncIterator[OverlayUpdate]:
        """Yield the queued overlay updates."""
        self.overlay_streams += 1
        while True:
            yield await self.overlay_updates.get()

    async def watch_access(self) -> AsyncIterator[AccessUpdate]:
        """Yield the queued updates of the access policy."""
        while True:
            yield await self.access_updates.get()

    async def confirm_overlays(self, sequence: int, draining: Collection[str] = ()) -> None:
        """Record the confirmation."""
        self.confirmed.append(sequence)
        self.draining.append(set(draining))

    async def report_health(self, report: HealthReport) -> dict[str, str]:
        if self.health_errors:
            raise self.health_errors.pop(0)
        self.health_reports.append(report)
        return {path.node_id: f"host-{path.node_id}" for path in report.broken_paths}

    async def report_gateway(self, report: GatewayReport) -> None:
        """Record the report, or raise the next prepared error."""
        if self.report_errors:
            raise self.report_errors.pop(0)
        self.gateway_reports.append(report)

    async def wait_overlays_settled(self, task_id: str = "") -> PropagationStatus:
        """Return the next prepared response; by default, the task may stop."""
        self.settled_tasks.append(task_id)
        response = (
            self.settle_responses.pop(0)
            if self.settle_responses
            else PropagationStatus(is_settled=True)
        )
        if isinstance(response, SkepError):
            raise response
        return response

    async def attach(self) -> AttachmentAddresses:
        """Return a prepared attachment."""
        return self.attachments.pop()

    async def keep_attachments(self, attachments: Collection[tuple[str, str]]) -> None:
        """Record the attachments to keep."""
        self.kept_attachments.append(set(attachments))

    async def renew_keys(self) -> None:
        """Count the call."""
        self.renewals += 1

    async def update_task_status(self, updates: Mapping[str, TaskStatus]) -> None:
        """Record the statuses once `may_report` is set."""
        await self.may_report.wait()
        if self.report_error is not None:
            raise self.report_error
        self.reports.append(dict(updates))

    async def listen_for_requests(self) -> AsyncIterator[LogSubscriptionMessage]:
        """Yield the queued subscriptions."""
        while True:
            yield await self.subscriptions.get()

    async def publish_logs(
        self, subscription_id: str, messages: AsyncIterator[PublishLogsMessage]
    ) -> None:
        """Record the messages of a subscription, and then None."""
        published = self.published.setdefault(subscription_id, [])
        async for message in messages:
            published.append(message)
        published.append(None)


class FakeConnector:
    """Implements `Connector`; addresses without a manager refuse the connection."""

    def __init__(self, managers: dict[str, FakeManager]) -> None:
        self.managers = managers
        self.tried: list[str] = []
        self.checked: list[str] = []
        self.silent: set[str] = set()
        self.closed: set[str] = set()

    async def check_port(self, address: str) -> None:
        """Accept the connection. A `silent` address loses it for good; a `closed` one refuses."""
        self.checked.append(address)
        if address in self.closed:
            raise Unavailable("Connection refused")
        if address in self.silent:
            await asyncio.Event().wait()

    async def prepare_remote(self) -> None:
        """Do nothing: these managers need no library."""

    def connect(self, address: str, credentials: Credentials) -> FakeConnection:
        """Return the manager at this address."""
        self.tried.append(address)
        manager = self.managers.get(address) or _UnreachableManager()
        return FakeConnection(ManagerWire(manager).handlers)


class _UnreachableManager(FakeManager):
    async def session(
        self, registration: SessionRequest
    ) -> AsyncIterator[SessionMessage | LeaderRedirect]:
        del registration
        raise Unavailable("connection refused")
        yield  # makes this a generator
