"""Fake dispatchers that send the messages a test queues, and record the agent's calls."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from agent.core.assignments import AssignmentsMessage
from agent.ports.dispatcher import (
    DispatcherClient,
    HeartbeatReply,
    IdentityToken,
    LeaderRedirect,
    LogSubscriptionMessage,
    PublishLogsMessage,
    SessionMessage,
    SessionRequest,
)
from skep.api.access.documents import AccessUpdate
from skep.api.errors import SkepError, Unavailable
from skep.api.types.connections import ConnectionCounts
from skep.api.types.gateway import GatewayReport
from skep.api.types.node_health import HealthReport
from skep.api.types.nodes import NodeAvailability, NodeRole
from skep.api.types.overlay import AttachmentAddresses, OverlayUpdate, PropagationStatus
from skep.api.types.tasks import TaskStatus
from skep.api.types.traffic import TrafficReport
from skep.api.types.usage import UsageReport
from skep.pki.channels import Credentials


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
    """Implements `DispatcherClient`. Its session yields `messages`; None ends the session."""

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
        timeout_s: float,
        connections: ConnectionCounts | None = None,
        usage: UsageReport | None = None,
        traffic: Sequence[TrafficReport] = (),
    ) -> HeartbeatReply:
        """Record the heartbeat."""
        del timeout_s
        if self.heartbeat_error is not None:
            raise self.heartbeat_error
        if not self.answers_heartbeats:
            await asyncio.Event().wait()
        self.heartbeats.append(session_id)
        self.counts.append(connections)
        self.usage.append(usage)
        self.traffic += traffic
        return HeartbeatReply(5.0, self.counted_services)

    async def ping(self, timeout_s: float) -> None:
        """Count the ping."""
        del timeout_s
        self.ping_count += 1
        if self.ping_error is not None:
            raise self.ping_error

    async def pause(self, session_id: str, timeout_s: float) -> None:
        """Record the pause."""
        del timeout_s
        if self.heartbeat_error is not None:
            raise self.heartbeat_error
        self.pauses.append(session_id)

    async def leave(self, timeout_s: float) -> None:
        """Count the leave."""
        del timeout_s
        if self.heartbeat_error is not None:
            raise self.heartbeat_error
        self.leave_count += 1

    async def assignments(self, session_id: str) -> AsyncIterator[AssignmentsMessage]:
        """Yield the queued assignments."""
        del session_id
        while True:
            yield await self.assignment_messages.get()

    async def overlays(self, session_id: str) -> AsyncIterator[OverlayUpdate]:
        """Yield the queued overlay updates."""
        del session_id
        self.overlay_streams += 1
        while True:
            yield await self.overlay_updates.get()

    async def watch_access(self, session_id: str) -> AsyncIterator[AccessUpdate]:
        """Yield the queued updates of the access policy."""
        del session_id
        while True:
            yield await self.access_updates.get()

    async def confirm_overlays(
        self, session_id: str, sequence: int, draining: Collection[str] = ()
    ) -> None:
        """Record the confirmation."""
        del session_id
        self.confirmed.append(sequence)
        self.draining.append(set(draining))

    async def report_health(self, session_id: str, report: HealthReport) -> dict[str, str]:
        if self.health_errors:
            raise self.health_errors.pop(0)
        self.health_reports.append(report)
        return {path.node_id: f"host-{path.node_id}" for path in report.broken_paths}

    async def report_gateway(self, session_id: str, report: GatewayReport) -> None:
        """Record the report, or raise the next prepared error."""
        del session_id
        if self.report_errors:
            raise self.report_errors.pop(0)
        self.gateway_reports.append(report)

    async def wait_overlays_settled(
        self, session_id: str, timeout_s: float, task_id: str = ""
    ) -> PropagationStatus:
        """Return the next prepared response; by default, the task may stop."""
        del session_id, timeout_s
        self.settled_tasks.append(task_id)
        response = (
            self.settle_responses.pop(0)
            if self.settle_responses
            else PropagationStatus(is_settled=True)
        )
        if isinstance(response, SkepError):
            raise response
        return response

    async def attach(
        self,
        session_id: str,
        container_id: str,
        network: str,
        names: Sequence[str],
        addresses: Sequence[str],
    ) -> AttachmentAddresses:
        """Return a prepared attachment."""
        del session_id, container_id, network, names, addresses
        return self.attachments.pop()

    async def keep_attachments(
        self, session_id: str, attachments: Collection[tuple[str, str]]
    ) -> None:
        """Record the attachments to keep."""
        del session_id
        self.kept_attachments.append(set(attachments))

    async def renew_keys(self, session_id: str) -> None:
        """Count the call."""
        del session_id
        self.renewals += 1

    async def update_task_status(self, session_id: str, updates: Mapping[str, TaskStatus]) -> None:
        """Record the statuses once `may_report` is set."""
        del session_id
        await self.may_report.wait()
        if self.report_error is not None:
            raise self.report_error
        self.reports.append(dict(updates))

    async def issue_token(self, task_id: str, audience: str, lifetime_s: int) -> IdentityToken:
        """Return a token from `token_source`."""
        assert self.token_source is not None
        return self.token_source(task_id, audience, lifetime_s)

    async def listen_for_requests(self, session_id: str) -> AsyncIterator[LogSubscriptionMessage]:
        """Yield the queued subscriptions."""
        del session_id
        while True:
            yield await self.subscriptions.get()

    async def publish_logs(
        self, session_id: str, subscription_id: str, messages: AsyncIterator[PublishLogsMessage]
    ) -> None:
        """Record the messages of a subscription, and then None."""
        del session_id
        published = self.published.setdefault(subscription_id, [])
        async for message in messages:
            published.append(message)
        published.append(None)

    async def close(self) -> None:
        """Do nothing: there is no connection."""


class FakeDispatchers:
    """Implements `DispatcherClientFactory`; addresses without a manager refuse the connection."""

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

    def connect(self, address: str, credentials: Credentials) -> DispatcherClient:
        """Return the manager at this address."""
        self.tried.append(address)
        return self.managers.get(address) or _UnreachableManager()


class _UnreachableManager(FakeManager):
    async def session(
        self, registration: SessionRequest
    ) -> AsyncIterator[SessionMessage | LeaderRedirect]:
        del registration
        raise Unavailable("connection refused")
        yield  # makes this a generator
