"""The leader's dispatcher, from an agent's side."""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from agent.core.assignments import Piece
from api.types.connections import ConnectionCounts
from api.types.gateway import GatewayReport
from api.types.logs import LogOptions, LogPosition
from api.types.nodes import NodeAvailability, NodeDescription, NodeRole
from api.types.overlay import OverlayUpdate, Place, Settled
from api.types.tasks import TaskStatus

if TYPE_CHECKING:  # gRPC uses much memory, and a daemon without a swarm needs none of it
    from pki.channels import Credentials


@dataclass(frozen=True, slots=True, kw_only=True)
class Registration:
    """A node's description of itself; addresses as in the swarm's node state."""

    description: NodeDescription
    previous_session_id: str = ""
    address: str = ""
    manager_address: str = ""
    data_path_address: str = ""


@dataclass(frozen=True, slots=True)
class Elsewhere:
    """The answer of a manager that does not lead: the leader, with both parts "" if unknown."""

    node_id: str
    address: str


@dataclass(frozen=True, slots=True, kw_only=True)
class News:
    """The managers' information for this node. Every message has all of it."""

    session_id: str
    heartbeat_s: float
    managers: tuple[tuple[str, str], ...]
    role: NodeRole
    availability: NodeAvailability
    roots: bytes = b""
    renew_certificate: bool = False


@dataclass(frozen=True, slots=True)
class LogOrder:
    """A reader's request for logs of this node, or its end.

    `positions` are by task: the end of what the reader already has.
    """

    reading_id: str
    options: LogOptions
    task_ids: tuple[str, ...] = ()
    is_close: bool = False
    positions: Mapping[str, LogPosition] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class LogPiece:
    """Complete frames of a task's log and the position after them, or the reason of a failure."""

    data: bytes = b""
    problem: str = ""
    task_id: str = ""
    position: LogPosition | None = None


@dataclass(frozen=True, slots=True)
class Beat:
    """The answer to a heartbeat: when the next is due, and which services' connections to count."""

    period_s: float
    counted_services: tuple[str, ...] = ()


class Dispatcher(Protocol):
    """One manager's dispatcher.

    All calls raise Unavailable without an answer, NotFound if the session or node no longer exists,
    Forbidden and Unauthenticated if the node has no access.
    """

    def session(self, registration: Registration) -> AsyncIterator[News | Elsewhere]:
        """Register, and yield the managers' information until the session ends."""
        ...

    async def heartbeat(
        self, session_id: str, timeout_s: float, connections: ConnectionCounts | None = None
    ) -> Beat:
        """Send a heartbeat with the counted connections, None if this node does not count."""
        ...

    async def pause(self, session_id: str, timeout_s: float) -> None:
        """Announce that this agent stops and will return, while the node's tasks continue."""
        ...

    def assignments(self, session_id: str) -> AsyncIterator[Piece]:
        """Yield the node's assignments: first all of them, then changes."""
        ...

    def overlays(self, session_id: str) -> AsyncIterator[OverlayUpdate]:
        """Yield the state of the node's overlay networks: first all of it, then changes."""
        ...

    async def confirm_overlays(
        self, session_id: str, sequence: int, draining: Collection[str] = ()
    ) -> None:
        """Confirm that this node has applied updates of networks up to this number.

        `draining` are the tasks that are no targets any more, but have requests from its gateway.
        """
        ...

    async def report_gateway(self, session_id: str, report: GatewayReport) -> None:
        """Send the report of this node's gateway. Errors: Unsupported from an older manager."""
        ...

    async def settle_overlays(self, session_id: str, limit_s: float, task_id: str = "") -> Settled:
        """Wait until all nodes have the managers' present state, and a task has drained."""
        ...

    async def attach(
        self,
        session_id: str,
        container_id: str,
        network: str,
        names: Sequence[str],
        addresses: Sequence[str],
    ) -> Place:
        """Reserve addresses on a network, by its id or name, for a container that is no task.

        The container may request bare addresses, one per family.
        Errors:  NotFound, Forbidden and others, with the reason.
        """
        ...

    async def keep_attachments(self, session_id: str, kept: Collection[tuple[str, str]]) -> None:
        """Release all containers' addresses except these: (container's id, network's id)."""
        ...

    async def renew_keys(self, session_id: str) -> None:
        """Request an early rotation of the encrypted networks' keys."""
        ...

    async def update_task_status(self, session_id: str, updates: Mapping[str, TaskStatus]) -> None:
        """Report the status of tasks, by task id."""
        ...

    def log_orders(self, session_id: str) -> AsyncIterator[LogOrder]:
        """Yield requests for logs of this node."""
        ...

    async def publish_logs(
        self, session_id: str, reading_id: str, pieces: AsyncIterator[LogPiece]
    ) -> None:
        """Send a reader's output, no faster than it is read.

        Errors:  NotFound if the reader is gone.
        """
        ...

    async def close(self) -> None:
        """Close the connection."""
        ...


class Dispatchers(Protocol):
    """Connects to managers."""

    def connect(self, address: str, credentials: Credentials) -> Dispatcher:
        """Return the dispatcher at host:port; the connection opens with its first use."""
        ...
