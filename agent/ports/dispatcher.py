"""Client of the leader's dispatcher."""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from agent.core.assignments import AssignmentsMessage
from api.errors import Unavailable
from api.types.connections import ConnectionCounts
from api.types.gateway import GatewayReport
from api.types.logs import LogOptions, LogPosition
from api.types.nodes import NodeAvailability, NodeDescription, NodeRole
from api.types.overlay import AttachmentAddresses, OverlayUpdate, Settled
from api.types.tasks import TaskStatus

if TYPE_CHECKING:  # gRPC uses much memory, and a daemon without a swarm needs none of it
    from pki.channels import Credentials


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionRequest:
    """The request that opens a session; the addresses come from the node's saved state."""

    description: NodeDescription
    previous_session_id: str = ""
    address: str = ""
    manager_address: str = ""
    data_path_address: str = ""


@dataclass(frozen=True, slots=True)
class LeaderRedirect:
    """A follower's response that names the leader; both fields are "" if it is unknown."""

    node_id: str
    address: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionMessage:
    """The node's session state, as the managers see it. Every message is complete."""

    session_id: str
    heartbeat_s: float
    managers: tuple[tuple[str, str], ...]
    role: NodeRole
    availability: NodeAvailability
    roots: bytes = b""
    renew_certificate: bool = False


@dataclass(frozen=True, slots=True)
class LogSubscriptionMessage:
    """Opens or closes a subscription to logs of this node's tasks.

    `positions` holds, by task, how far the subscriber has already read.
    """

    reading_id: str
    options: LogOptions
    task_ids: tuple[str, ...] = ()
    is_close: bool = False
    positions: Mapping[str, LogPosition] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class PublishLogsMessage:
    """Complete frames of a task's log and the position after them, or an error message."""

    data: bytes = b""
    problem: str = ""
    task_id: str = ""
    position: LogPosition | None = None


@dataclass(frozen=True, slots=True)
class HeartbeatReply:
    """When the next heartbeat is due, and the services whose connections to count."""

    period_s: float
    counted_services: tuple[str, ...] = ()


class SessionClosed(Unavailable):
    """The manager accepted the session but sent nothing, or closed a stream without an error."""

    def __init__(self) -> None:
        super().__init__("the manager sends nothing")


class DispatcherClient(Protocol):
    """A connection to one manager's dispatcher.

    All calls raise Unavailable without a response, NotFound if the session or node no longer
    exists, Forbidden and Unauthenticated if the node has no access.
    """

    def session(
        self, registration: SessionRequest
    ) -> AsyncIterator[SessionMessage | LeaderRedirect]:
        """Register, and yield session messages until the session ends."""
        ...

    async def heartbeat(
        self, session_id: str, timeout_s: float, connections: ConnectionCounts | None = None
    ) -> HeartbeatReply:
        """Send a heartbeat with the counted connections, None if this node does not count."""
        ...

    async def pause(self, session_id: str, timeout_s: float) -> None:
        """Announce that this agent stops and will return, while the node's tasks continue."""
        ...

    def assignments(self, session_id: str) -> AsyncIterator[AssignmentsMessage]:
        """Yield the node's assignments: first all of them, then changes."""
        ...

    def overlays(self, session_id: str) -> AsyncIterator[OverlayUpdate]:
        """Yield the state of the node's overlay networks: first all of it, then changes."""
        ...

    async def confirm_overlays(
        self, session_id: str, sequence: int, draining: Collection[str] = ()
    ) -> None:
        """Confirm that this node has applied the overlay updates up to this sequence number.

        `draining` are the tasks that are no longer targets, but still serve its gateway's requests.
        """
        ...

    async def report_gateway(self, session_id: str, report: GatewayReport) -> None:
        """Send the report of this node's gateway. Errors: Unsupported from an older manager."""
        ...

    async def settle_overlays(self, session_id: str, limit_s: float, task_id: str = "") -> Settled:
        """Wait until all nodes have applied the current state, and the task has drained."""
        ...

    async def attach(
        self,
        session_id: str,
        container_id: str,
        network: str,
        names: Sequence[str],
        addresses: Sequence[str],
    ) -> AttachmentAddresses:
        """Reserve addresses on a network, by its id or name, for a standalone container.

        The container may request static addresses, one per family and without a prefix length.
        Errors:  NotFound, Forbidden and others, with the reason.
        """
        ...

    async def keep_attachments(
        self, session_id: str, attachments: Collection[tuple[str, str]]
    ) -> None:
        """Release all containers' addresses except these: (container's id, network's id)."""
        ...

    async def renew_keys(self, session_id: str) -> None:
        """Request an early rotation of the encrypted networks' keys."""
        ...

    async def update_task_status(self, session_id: str, updates: Mapping[str, TaskStatus]) -> None:
        """Report the status of tasks, by task id."""
        ...

    def listen_subscriptions(self, session_id: str) -> AsyncIterator[LogSubscriptionMessage]:
        """Yield log subscriptions for this node's tasks."""
        ...

    async def publish_logs(
        self, session_id: str, reading_id: str, messages: AsyncIterator[PublishLogsMessage]
    ) -> None:
        """Send the logs of a subscription, with backpressure.

        Errors:  NotFound if the subscriber is gone.
        """
        ...

    async def close(self) -> None:
        """Close the connection."""
        ...


class Dispatchers(Protocol):
    """Connects to managers."""

    def connect(self, address: str, credentials: Credentials) -> DispatcherClient:
        """Return the dispatcher at host:port; the connection opens with its first use."""
        ...
