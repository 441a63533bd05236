"""Interface to the leader's dispatcher: session, heartbeats, assignments, overlays and logs."""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from typing import Protocol

from msgspec import Struct

from agent.core.assignments import AssignmentsMessage
from skep.api.access.documents import AccessUpdate
from skep.api.errors import Unavailable
from skep.api.types.api_port import ApiPortOrder, ApiPortReport, SignedCertificate
from skep.api.types.cluster_images import (
    FailedCopy,
    ImageGrant,
    ImageQuery,
    ImageReport,
    KeepOrders,
    ReportedImage,
    SourceQuery,
    SourceReply,
)
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.cluster_volumes import AssignedVolume, VolumeReport
from skep.api.types.connections import ConnectionCounts
from skep.api.types.gateway import GatewayReport
from skep.api.types.image_cleanup import ImageNeed, NeedQuery
from skep.api.types.kept_logs import KeptLogSelector
from skep.api.types.logs import LogOptions, LogPosition
from skep.api.types.node_health import HealthReport
from skep.api.types.node_volumes import InventoryReply, InventoryReport
from skep.api.types.nodes import NodeAvailability, NodeDescription, NodeRole
from skep.api.types.overlay import AttachmentAddresses, OverlayUpdate, PropagationStatus
from skep.api.types.tasks import TaskStatus
from skep.api.types.traffic import TrafficReport
from skep.api.types.usage import UsageReport
from skep.api.types.wireguard_sync import WireGuardReport, WireGuardUpdate, WireGuardWatchRequest
from skep.pki.channels import Credentials


class SessionRequest(Struct, frozen=True, kw_only=True):
    """The request that opens a session; the addresses come from the node's saved state."""

    description: NodeDescription
    previous_session_id: str = ""
    address: str = ""
    manager_address: str = ""
    data_path_address: str = ""
    host_networks: HostNetworks | None = None
    is_probe: bool = False  # only look up the leader, without opening a session


class LeaderRedirect(Struct, frozen=True):
    """A follower's redirect to the leader. Both fields are "" if the leader is unknown."""

    node_id: str
    address: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionMessage:
    """The node's session state, as the managers see it. Each message holds the full state."""

    session_id: str
    heartbeat_s: float
    managers: tuple[tuple[str, str], ...]  # node id and address of each manager
    role: NodeRole
    availability: NodeAvailability
    roots: bytes = b""  # the trusted root CA certificates, in PEM
    renew_certificate: bool = False
    trust_policy: bytes = b""  # in JSON
    has_access_policy: bool = False
    reconnect_window_s: float = 0.0  # agents spread their reconnects over this period
    successor_address: str = ""  # the address of the likely next leader
    compatibility_level: str = ""  # "" from a manager before 0.4.0
    address_pools: tuple[str, ...] = ()
    node_blocks: tuple[str, ...] = ()  # networks that contain the addresses of nodes
    api_port: ApiPortOrder | None = None
    link_mtu: int = 0  # the smallest MTU between nodes; 0 if none is below 1500 bytes
    has_wireguard: bool = False


@dataclass(frozen=True, slots=True)
class LogSubscriptionMessage:
    """Opens or closes a subscription to logs of this node's tasks.

    `positions` maps each task id to the position up to which the subscriber has already read.
    `kept` selects the logs for the entry of `task_ids` that stands for this node's kept logs.
    """

    subscription_id: str
    options: LogOptions
    task_ids: tuple[str, ...] = ()
    is_close: bool = False
    positions: Mapping[str, LogPosition] = field(default_factory=dict)
    kept: KeptLogSelector | None = None


class TunnelRequest(Struct, frozen=True):
    """Asks this node to open a tunnel to the manager at `address`."""

    manager_id: str
    address: str


@dataclass(frozen=True, slots=True)
class PublishLogsMessage:
    """A chunk of a task's log, or an error message in `problem`.

    `data` holds whole log frames, and `position` is the position in the log after them.
    No later message contains a line older than `watermark_ns`.
    """

    data: bytes = b""
    problem: str = ""
    task_id: str = ""
    position: LogPosition | None = None
    watermark_ns: int = 0


class HeartbeatReply(Struct, frozen=True):
    """The interval until the next heartbeat, and the services to count connections for.

    usage_period_s: the minimum interval between usage samples.
    leader_time_ns: the leader's wall clock; 0 from a leader before 0.4.0.
    task_traffic_period_s: the minimum interval between request counts by task.
    """

    period_s: float
    counted_services: tuple[str, ...] = ()
    usage_period_s: float = 0.0
    leader_time_ns: int = 0
    task_traffic_period_s: float = 0.0


@dataclass(frozen=True, slots=True)
class IdentityToken:
    """A task's JWT. A token for Vault also carries `VaultSettings`, encoded as MessagePack."""

    value: str = field(repr=False)
    lifetime_s: int
    vault_settings: bytes = b""


class SessionClosed(Unavailable):
    """The manager accepted the session but sent nothing, or closed a stream without an error."""

    def __init__(self) -> None:
        super().__init__("the manager closed the session or sent no message")


class DispatcherClient(Protocol):
    """A connection to one manager's dispatcher.

    All calls raise Unavailable if the manager does not respond, NotFound if the session or node no
    longer exists, and Forbidden or Unauthenticated if the node is denied access.
    """

    def session(
        self, registration: SessionRequest
    ) -> AsyncIterator[SessionMessage | LeaderRedirect]:
        """Register, and yield session messages until the session ends."""
        ...

    async def heartbeat(
        self,
        session_id: str,
        timeout_s: float,
        connections: ConnectionCounts | None = None,
        usage: UsageReport | None = None,
        traffic: Sequence[TrafficReport] = (),
    ) -> HeartbeatReply:
        """Send a heartbeat with the node's connection counts, usage and traffic, if collected."""
        ...

    async def ping(self, timeout_s: float) -> None:
        """Check the connection; any response from the manager counts as success."""
        ...

    async def pause(self, session_id: str, timeout_s: float) -> None:
        """Announce that this agent is temporarily unavailable, while its tasks keep running."""
        ...

    async def leave(self, timeout_s: float) -> None:
        """Announce that this node has left the swarm, and has removed its tasks."""
        ...

    def assignments(self, session_id: str) -> AsyncIterator[AssignmentsMessage]:
        """Yield the node's assignments: a full set first, then incremental changes."""
        ...

    def overlays(self, session_id: str) -> AsyncIterator[OverlayUpdate]:
        """Yield the node's overlay networks: the full state first, then incremental changes."""
        ...

    async def confirm_overlays(
        self, session_id: str, sequence: int, draining: Collection[str] = ()
    ) -> None:
        """Confirm that this node has applied the overlay updates up to this sequence number.

        `draining` lists the tasks that were removed from load balancing, but still have in-flight
        requests from this node's HTTP gateway.
        """
        ...

    async def sign_server_certificate(self, session_id: str, csr: bytes) -> SignedCertificate:
        """Request a certificate for the API's TLS port. Errors: Conflict if the leader refuses."""
        ...

    async def report_api_port(self, session_id: str, report: ApiPortReport | None) -> None:
        """Report the state of the API's TLS port; None once it is closed."""
        ...

    async def report_gateway(self, session_id: str, report: GatewayReport) -> None:
        """Send the report of this node's gateway. Errors: Unsupported from an older manager."""
        ...

    async def report_health(self, session_id: str, report: HealthReport) -> Mapping[str, str]:
        """Report this node's current faults; return the hostnames of the peers involved, by id.

        Errors:  SkepError, including when an older manager lacks this call.
        """
        ...

    async def wait_overlays_settled(
        self, session_id: str, timeout_s: float, task_id: str = ""
    ) -> PropagationStatus:
        """Wait until all nodes have applied the current overlay state ("settled").

        With `task_id`, also wait until the requests in flight to that task have finished.
        """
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
        """Release the addresses of all of this node's attachments that are not listed.

        `attachments` contains (container id, network id) pairs.
        """
        ...

    def watch_access(self, session_id: str) -> AsyncIterator[AccessUpdate]:
        """Yield the access policy, users and credentials: the full state first, then changes."""
        ...

    async def confirm_access(self, session_id: str, sequence: int) -> None:
        """Confirm that this node enforces the updates up to this sequence number."""
        ...

    def watch_wireguard(self, request: WireGuardWatchRequest) -> AsyncIterator[WireGuardUpdate]:
        """Yield the cluster's WireGuard settings and peers, and then their changes."""
        ...

    async def report_wireguard(self, report: WireGuardReport) -> None:
        """Report this node's WireGuard keys, and its routes to its peers."""
        ...

    async def renew_keys(self, session_id: str) -> None:
        """Request an early rotation of the encrypted networks' keys."""
        ...

    async def update_task_status(self, session_id: str, updates: Mapping[str, TaskStatus]) -> None:
        """Report the status of tasks, by task id."""
        ...

    def watch_volumes(self) -> AsyncIterator[list[AssignedVolume]]:
        """Yield the full list of this node's cluster volumes, initially and after each change."""
        ...

    async def report_volume(self, report: VolumeReport) -> None:
        """Report the status of one of this node's cluster volumes."""
        ...

    async def report_inventory(self, report: InventoryReport) -> InventoryReply:
        """Report this node's named volumes. Errors: SkepError from a manager before 0.4.0."""
        ...

    async def report_images(self, report: ImageReport) -> None:
        """Report this node's images. Errors: Forbidden from a manager before 0.4.0."""
        ...

    async def resolve_image(self, query: ImageQuery) -> ReportedImage | None:
        """Return the cluster's local image with a name. Only managers may ask."""
        ...

    async def locate_image(self, query: SourceQuery) -> SourceReply:
        """Ask from which peer to fetch one part of an image."""
        ...

    async def list_image_needs(self, query: NeedQuery) -> list[ImageNeed]:
        """Ask how much the cluster needs some of this node's images."""
        ...

    async def end_pull(self, grant: ImageGrant) -> None:
        """Announce that this node no longer downloads an image."""
        ...

    def watch_images(self, session_id: str) -> AsyncIterator[KeepOrders]:
        """Yield the images that this node must keep, at first and after each change."""
        ...

    async def report_failed_copy(self, failed: FailedCopy) -> None:
        """Report that this node could not fetch an image that it must keep."""
        ...

    async def issue_token(self, task_id: str, audience: str, lifetime_s: int) -> IdentityToken:
        """Request a JWT for one of this node's tasks."""
        ...

    def listen_for_requests(
        self, session_id: str
    ) -> AsyncIterator[LogSubscriptionMessage | TunnelRequest]:
        """Yield log subscriptions for this node's tasks, and requests to open a tunnel."""
        ...

    async def publish_logs(
        self, session_id: str, subscription_id: str, messages: AsyncIterator[PublishLogsMessage]
    ) -> None:
        """Send the logs of a subscription, with backpressure.

        Errors:  NotFound if the subscriber has disconnected.
        """
        ...

    async def close(self) -> None:
        """Close the connection."""
        ...


class DispatcherClientFactory(Protocol):
    """Creates dispatcher clients."""

    async def prepare_remote(self) -> None:
        """Perform the slow setup that `connect` needs for a manager on another node."""

    def connect(self, address: str, credentials: Credentials) -> DispatcherClient:
        """Return a client of the dispatcher at host:port; it connects on first use."""
        ...

    async def check_port(self, address: str) -> None:
        """Wait until host:port accepts a TCP connection. Errors: Unavailable, with the reason."""
        ...


# Interface to the managers' relay, which carries a node's connections to the leader.


class RelayRoute(Struct, frozen=True, kw_only=True):
    """A relayed route to the leader. Connections to `dial_address` arrive at `leader_address`."""

    dial_address: str
    leader_address: str
    node_name: str
    relay_name: str
    leader_name: str


class Relays(Protocol):
    """Opens routes to the leader through follower managers."""

    def open(
        self, relay_address: str, leader_address: str, credentials: Credentials
    ) -> AbstractAsyncContextManager[RelayRoute]:
        """Open a route for the duration of the block. Established connections outlive it.

        Errors:  SkepError if the manager does not relay; Unsupported if it predates 0.4.0.
        """
        ...

    async def close(self) -> None:
        """Close all relayed connections."""
        ...
