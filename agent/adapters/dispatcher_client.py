"""gRPC client of the leader's dispatcher, overlay and log broker services."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import (
    AsyncIterable,
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

import msgspec

from agent.adapters.assignments_wire import assignments_from_wire, to_wire
from agent.core.assignments import AssignmentsMessage
from agent.core.overlay_updates import merge_updates
from agent.ports.dispatcher import (
    DispatcherClient,
    HeartbeatReply,
    IdentityToken,
    LeaderRedirect,
    LogSubscriptionMessage,
    PublishLogsMessage,
    SessionMessage,
    SessionRequest,
    TunnelRequest,
)
from protos.connections import to_wire as connections_to_wire
from protos.errors import translate_rpc_errors
from protos.log_options import from_wire, kept_from_wire, positions_from_wire, positions_to_wire
from protos.overlay import attachment_from_wire, report_to_wire
from protos.overlay import from_wire as update_from_wire
from protos.skep.v1 import dispatcher_pb2 as wire
from protos.skep.v1 import images_pb2, wireguard_pb2
from protos.skep.v1 import overlay_pb2 as overlay_wire
from protos.skep.v1.access_pb2 import AccessConfirmRequest, AccessWatchRequest
from protos.skep.v1.api_port_pb2 import ApiPortReportRequest, ApiPortSignRequest
from protos.skep.v1.identity_pb2 import IssueTokenRequest
from protos.skep.v1.logs_pb2 import LogsListenRequest, LogsOrder, LogsPosition, LogsPublishRequest
from protos.traffic import to_wire as traffic_to_wire
from protos.usage import to_wire as usage_to_wire
from skep.api.access.documents import AccessUpdate
from skep.api.errors import Forbidden, Overloaded, SkepError, Unavailable, Unsupported
from skep.api.swarm_errors import NoLeader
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
from skep.api.types.node_health import HealthReport
from skep.api.types.node_volumes import InventoryReply, InventoryReport
from skep.api.types.nodes import NodeAvailability, NodeRole
from skep.api.types.overlay import AttachmentAddresses, OverlayUpdate, PropagationStatus
from skep.api.types.tasks import TaskStatus
from skep.api.types.traffic import TrafficReport
from skep.api.types.usage import UsageReport
from skep.api.types.wireguard_sync import WireGuardReport, WireGuardUpdate, WireGuardWatchRequest
from skep.api.wire_version import VERSION
from skep.pki.channels import (
    CONNECT_TIMEOUT_S,
    Credentials,
    open_session_channel,
    open_upload_channel,
)
from skep.pki.handshake_errors import diagnose_handshake
from skep.process.libraries import import_library
from skep.transport.any_stub import AnyChannel, AnyStub
from skep.transport.connection import describe_os_error
from skep.transport.dial import open_tcp_socket

_UPDATE_TIMEOUT_S = 10.0
# Long, because a timeout ends the session, and a new session would add to a busy leader's load.
_SESSION_CALL_TIMEOUT_S = 120.0
_ATTACH_TIMEOUT_S = 15.0
# A connection attempt that takes longer than this to fail counts as a timeout, not a rejection.
_MAX_REJECTION_S = CONNECT_TIMEOUT_S * 0.9
_ROLES = {wire.NODE_ROLE_WORKER: NodeRole.WORKER, wire.NODE_ROLE_MANAGER: NodeRole.MANAGER}
_AVAILABILITIES = {
    wire.NODE_AVAILABILITY_PAUSE: NodeAvailability.PAUSE,
    wire.NODE_AVAILABILITY_DRAIN: NodeAvailability.DRAIN,
}


class GrpcDispatchers:
    """Implements `DispatcherClientFactory`, with a channel per session and per log upload."""

    def __init__(
        self,
        open_channel: Callable[[str, Credentials], AnyChannel] = open_session_channel,
        open_log_channel: Callable[[str, Credentials], AnyChannel] = open_upload_channel,
    ) -> None:
        self._open_channel = open_channel
        self._open_log_channel = open_log_channel

    async def prepare_remote(self) -> None:
        """Import grpcio, which is needed to connect to managers on other nodes."""
        await import_library("grpc.aio")

    def connect(self, address: str, credentials: Credentials) -> DispatcherClient:
        """Return a client of the dispatcher at host:port."""
        return _GrpcDispatcher(
            self._open_channel(address, credentials),
            partial(self._open_log_channel, address, credentials),
            partial(diagnose_handshake, address, credentials),
        )

    async def check_port(self, address: str) -> None:
        """Check that `address` accepts TCP connections."""
        try:
            (await open_tcp_socket(address)).close()
        except OSError as error:
            raise Unavailable(describe_os_error(error)) from error
        except UnicodeError as error:
            raise Unavailable("the host's name is invalid") from error


class _GrpcDispatcher:
    """Implements `DispatcherClient` on its own channel."""

    def __init__(
        self,
        channel: AnyChannel,
        open_log_channel: Callable[[], AnyChannel],
        diagnose: Callable[[], Awaitable[SkepError | None]],
    ) -> None:
        self._channel = channel
        self._open_log_channel = open_log_channel
        self._diagnose = diagnose
        self._stub = AnyStub(self._channel, "skep.v1.Dispatcher")
        self._overlay = AnyStub(self._channel, "skep.v1.Overlay")
        self._access = AnyStub(self._channel, "skep.v1.Access")
        self._images = AnyStub(
            self._channel, images_pb2.DESCRIPTOR.services_by_name["Images"].full_name
        )
        self._wireguard = AnyStub(
            self._channel, wireguard_pb2.DESCRIPTOR.services_by_name["WireGuard"].full_name
        )

    async def session(
        self, registration: SessionRequest
    ) -> AsyncIterator[SessionMessage | LeaderRedirect]:
        """Register the node, and yield session messages.

        If the TLS handshake fails, the error names the rejected certificate and the remedy.
        """
        request = wire.SessionRequest(
            description=to_wire(registration.description),
            previous_session_id=registration.previous_session_id,
            address=registration.address,
            manager_address=registration.manager_address,
            data_path_address=registration.data_path_address,
            host_networks=_host_networks_to_wire(registration.host_networks),
            is_probe=registration.is_probe,
        )
        call = self._stub.Session(request)
        is_registered, started_s = False, time.monotonic()
        try:
            with translate_rpc_errors():
                async for message in call:
                    is_registered = True
                    yield _session_from_wire(message)
        except (NoLeader, Overloaded):
            raise
        except Unavailable as error:
            # Diagnosing the failure costs the manager another TLS handshake, so do it only if
            # the connection was rejected.
            if is_registered or time.monotonic() - started_s > _MAX_REJECTION_S:
                raise
            raise await self._diagnose() or error from error
        finally:
            call.cancel()

    async def heartbeat(
        self,
        session_id: str,
        timeout_s: float,
        connections: ConnectionCounts | None = None,
        usage: UsageReport | None = None,
        traffic: Sequence[TrafficReport] = (),
    ) -> HeartbeatReply:
        """Send a heartbeat with the node's connection counts, resource usage and traffic."""
        request = wire.HeartbeatRequest(
            session_id=session_id,
            connections=connections_to_wire(connections),
            usage=usage_to_wire(usage),
            traffic=traffic_to_wire(traffic),
        )
        with _translate_unary_errors():
            response = await self._stub.Heartbeat(request, timeout=timeout_s)
        return HeartbeatReply(
            response.period_ms / 1000,
            tuple(response.counted_services),
            response.usage_period_ms / 1000,
            response.time_ms * 1_000_000,
            response.task_traffic_period_ms / 1000,
        )

    async def ping(self, timeout_s: float) -> None:
        """Ping the manager. Managers before 0.4.0 reject the call, which counts as a response."""
        with suppress(Unsupported, Forbidden), _translate_unary_errors():
            await self._stub.Ping(wire.PingRequest(), timeout=timeout_s)

    async def pause(self, session_id: str, timeout_s: float) -> None:
        """Announce that this agent is temporarily unavailable, while its tasks keep running."""
        with _translate_unary_errors():
            await self._stub.Pause(wire.PauseRequest(session_id=session_id), timeout=timeout_s)

    async def leave(self, timeout_s: float) -> None:
        """Announce that this node has left the swarm, and has removed its tasks."""
        with _translate_unary_errors():
            await self._stub.Leave(wire.NodeLeaveRequest(), timeout=timeout_s)

    async def assignments(self, session_id: str) -> AsyncIterator[AssignmentsMessage]:
        """Yield the node's assignments."""
        request = wire.AssignmentsRequest(session_id=session_id, version=VERSION)
        with _streaming(self._stub.Assignments(request)) as call:
            async for message in call:
                yield assignments_from_wire(message)

    async def overlays(self, session_id: str) -> AsyncIterator[OverlayUpdate]:
        """Yield the updates to the overlay networks of this node."""
        request = overlay_wire.OverlayRequest(session_id=session_id, takes_targets=True)
        with _streaming(self._overlay.Watch(request)) as call:
            async for update in reassemble_updates(call):
                yield update

    async def confirm_overlays(
        self, session_id: str, sequence: int, draining: Collection[str] = ()
    ) -> None:
        """Acknowledge the overlay updates up to this sequence number."""
        request = overlay_wire.ConfirmRequest(
            session_id=session_id, sequence=sequence, draining=sorted(draining)
        )
        with _translate_unary_errors():
            await self._overlay.Confirm(request, timeout=_SESSION_CALL_TIMEOUT_S)

    async def report_gateway(self, session_id: str, report: GatewayReport) -> None:
        """Report the status of this node's gateway."""
        request = report_to_wire(session_id, report)
        with _translate_unary_errors():
            await self._overlay.Report(request, timeout=_UPDATE_TIMEOUT_S)

    async def report_health(self, session_id: str, report: HealthReport) -> Mapping[str, str]:
        """Report this node's current faults."""
        request = wire.ReportHealthRequest(
            session_id=session_id, report=msgspec.msgpack.encode(report)
        )
        with _translate_unary_errors():
            response = await self._stub.ReportHealth(request, timeout=_UPDATE_TIMEOUT_S)
        return dict(response.hostnames)

    async def wait_overlays_settled(
        self, session_id: str, timeout_s: float, task_id: str = ""
    ) -> PropagationStatus:
        """Wait until all nodes have applied the current overlay state ("settled").

        With `task_id`, also wait until the requests in flight to that task have finished.
        """
        request = overlay_wire.SettledRequest(
            session_id=session_id, limit_ms=round(timeout_s * 1000), task_id=task_id
        )
        with _translate_unary_errors():
            response = await self._overlay.Settled(request, timeout=timeout_s + 1)
        return PropagationStatus(response.settled, response.draining)

    async def attach(
        self,
        session_id: str,
        container_id: str,
        network: str,
        names: Sequence[str],
        addresses: Sequence[str],
    ) -> AttachmentAddresses:
        """Reserve addresses on a network for a container."""
        request = overlay_wire.AttachRequest(
            session_id=session_id,
            container_id=container_id,
            network=network,
            names=names,
            addresses=addresses,
        )
        with _translate_unary_errors():
            response = await self._overlay.Attach(request, timeout=_ATTACH_TIMEOUT_S)
        return attachment_from_wire(response)

    async def keep_attachments(
        self, session_id: str, attachments: Collection[tuple[str, str]]
    ) -> None:
        """Release the addresses of all container attachments except the given ones."""
        request = overlay_wire.KeepRequest(
            session_id=session_id,
            attachments=[
                overlay_wire.Attachment(container_id=container_id, network_id=network_id)
                for container_id, network_id in attachments
            ],
        )
        with _translate_unary_errors():
            await self._overlay.Keep(request, timeout=_SESSION_CALL_TIMEOUT_S)

    async def watch_access(self, session_id: str) -> AsyncIterator[AccessUpdate]:
        """Yield access policy updates, reassembling any that span several messages."""
        documents: dict[str, bytes] = {}
        with _streaming(self._access.Watch(AccessWatchRequest(session_id=session_id))) as call:
            async for message in call:
                documents.update(message.documents)
                if not message.has_more:
                    yield AccessUpdate(message.sequence, message.is_complete, documents)
                    documents = {}

    async def confirm_access(self, session_id: str, sequence: int) -> None:
        """Acknowledge the access policy updates up to this sequence number."""
        request = AccessConfirmRequest(session_id=session_id, sequence=sequence)
        with _translate_unary_errors():
            await self._access.Confirm(request, timeout=_SESSION_CALL_TIMEOUT_S)

    async def watch_wireguard(
        self, request: WireGuardWatchRequest
    ) -> AsyncIterator[WireGuardUpdate]:
        """Yield the cluster's WireGuard settings and peers, and then their changes."""
        with _streaming(self._wireguard.Watch(to_wire(request))) as call:
            async for value in call:
                yield msgspec.msgpack.decode(value.msgpack, type=WireGuardUpdate)

    async def report_wireguard(self, report: WireGuardReport) -> None:
        """Report this node's WireGuard keys, and its routes to its peers."""
        with _translate_unary_errors():
            await self._wireguard.Report(to_wire(report), timeout=_SESSION_CALL_TIMEOUT_S)

    async def sign_server_certificate(self, session_id: str, csr: bytes) -> SignedCertificate:
        """Request a certificate for the API's TLS port."""
        request = ApiPortSignRequest(session_id=session_id, signing_request=csr)
        stub = AnyStub(self._channel, "skep.v1.ApiPort")
        with _translate_unary_errors():
            reply = await stub.Sign(request, timeout=_SESSION_CALL_TIMEOUT_S)
        return msgspec.msgpack.decode(reply.certificate, type=SignedCertificate)

    async def report_api_port(self, session_id: str, report: ApiPortReport | None) -> None:
        """Report the state of the API's TLS port."""
        encoded = b"" if report is None else msgspec.msgpack.encode(report)
        request = ApiPortReportRequest(session_id=session_id, report=encoded)
        stub = AnyStub(self._channel, "skep.v1.ApiPort")
        with _translate_unary_errors():
            await stub.Report(request, timeout=_SESSION_CALL_TIMEOUT_S)

    async def renew_keys(self, session_id: str) -> None:
        """Request new keys for encrypted networks."""
        request = overlay_wire.RenewKeysRequest(session_id=session_id)
        with _translate_unary_errors():
            await self._overlay.RenewKeys(request, timeout=_UPDATE_TIMEOUT_S)

    async def update_task_status(self, session_id: str, updates: Mapping[str, TaskStatus]) -> None:
        """Report task statuses, retrying after a delay while the leader is overloaded."""
        request = wire.UpdateTaskStatusRequest(
            session_id=session_id,
            updates=[
                wire.TaskStatusUpdate(task_id=task_id, status=to_wire(status))
                for task_id, status in updates.items()
            ],
        )
        while True:
            try:
                with _translate_unary_errors():
                    await self._stub.UpdateTaskStatus(request, timeout=_SESSION_CALL_TIMEOUT_S)
            except Overloaded as error:
                await asyncio.sleep(error.retry_after_s + random.random())  # noqa: S311 - only jitter
            else:
                return

    async def watch_volumes(self) -> AsyncIterator[list[AssignedVolume]]:
        """Yield the full list of this node's cluster volumes, initially and after each change."""
        stub = AnyStub(self._channel, "skep.v1.Volumes")
        with _streaming(stub.Watch(wire.VolumesWatchRequest())) as call:
            async for value in call:
                yield msgspec.msgpack.decode(value.msgpack, type=list[AssignedVolume])

    async def report_volume(self, report: VolumeReport) -> None:
        """Report the status of one of this node's cluster volumes."""
        stub = AnyStub(self._channel, "skep.v1.Volumes")
        with _translate_unary_errors():
            await stub.Report(to_wire(report), timeout=_UPDATE_TIMEOUT_S)

    async def report_inventory(self, report: InventoryReport) -> InventoryReply:
        """Report this node's named volumes."""
        stub = AnyStub(self._channel, "skep.v1.Volumes")
        with _translate_unary_errors():
            reply = await stub.ReportInventory(to_wire(report), timeout=_SESSION_CALL_TIMEOUT_S)
        return msgspec.msgpack.decode(reply.msgpack, type=InventoryReply)

    async def report_images(self, report: ImageReport) -> None:
        """Report this node's images."""
        with _translate_unary_errors():
            await self._images.Report(to_wire(report), timeout=_SESSION_CALL_TIMEOUT_S)

    async def resolve_image(self, query: ImageQuery) -> ReportedImage | None:
        """Return the cluster's local image with a name."""
        with _translate_unary_errors():
            reply = await self._images.Resolve(to_wire(query), timeout=_UPDATE_TIMEOUT_S)
        image: ReportedImage | None = msgspec.msgpack.decode(
            reply.msgpack, type=ReportedImage | None
        )
        return image

    async def locate_image(self, query: SourceQuery) -> SourceReply:
        """Ask from which peer to fetch one part of an image."""
        with _translate_unary_errors():
            reply = await self._images.Locate(to_wire(query), timeout=_UPDATE_TIMEOUT_S)
        return msgspec.msgpack.decode(reply.msgpack, type=SourceReply)

    async def list_image_needs(self, query: NeedQuery) -> list[ImageNeed]:
        """Ask how much the cluster needs some of this node's images."""
        with _translate_unary_errors():
            reply = await self._images.ListNeeds(to_wire(query), timeout=_UPDATE_TIMEOUT_S)
        return msgspec.msgpack.decode(reply.msgpack, type=list[ImageNeed])

    async def end_pull(self, grant: ImageGrant) -> None:
        """Announce that this node no longer downloads an image."""
        with _translate_unary_errors():
            await self._images.EndPull(to_wire(grant), timeout=_UPDATE_TIMEOUT_S)

    async def watch_images(self, session_id: str) -> AsyncIterator[KeepOrders]:
        """Yield the images that this node must keep."""
        request = images_pb2.ImagesWatchRequest(session_id=session_id)
        with _streaming(self._images.Watch(request)) as call:
            async for value in call:
                yield msgspec.msgpack.decode(value.msgpack, type=KeepOrders)

    async def report_failed_copy(self, failed: FailedCopy) -> None:
        """Report that this node could not fetch an image that it must keep."""
        with _translate_unary_errors():
            await self._images.ReportFailedCopy(to_wire(failed), timeout=_UPDATE_TIMEOUT_S)

    async def issue_token(self, task_id: str, audience: str, lifetime_s: int) -> IdentityToken:
        """Request a JWT for a task."""
        request = IssueTokenRequest(task_id=task_id, audience=audience, lifetime_s=lifetime_s)
        stub = AnyStub(self._channel, "skep.v1.Identity")
        with translate_rpc_errors():
            reply = await stub.IssueToken(request, timeout=_UPDATE_TIMEOUT_S)
        return IdentityToken(reply.token, reply.lifetime_s, reply.vault_settings)

    async def listen_for_requests(
        self, session_id: str
    ) -> AsyncIterator[LogSubscriptionMessage | TunnelRequest]:
        """Yield log subscriptions, and requests to open a tunnel."""
        request = LogsListenRequest(session_id=session_id, can_dial=True)
        with _streaming(AnyStub(self._channel, "skep.v1.Logs").Listen(request)) as call:
            async for leader_request in call:
                yield _request_from_wire(leader_request)

    async def publish_logs(
        self, session_id: str, subscription_id: str, messages: AsyncIterator[PublishLogsMessage]
    ) -> None:
        """Stream a subscription's logs over a connection that is not shared with heartbeats."""
        async with self._open_log_channel() as channel:
            call = AnyStub(channel, "skep.v1.Logs").Publish()
            with translate_rpc_errors():
                await _write_log_messages(call, session_id, subscription_id, messages)
                await call

    async def close(self) -> None:
        """Close the connection."""
        await self._channel.close(None)


@contextmanager
def _streaming(call: Any) -> Iterator[Any]:
    """Convert the errors of a streaming call, and cancel the call on exit."""
    try:
        with translate_rpc_errors():
            yield call
    finally:
        call.cancel()


@contextmanager
def _translate_unary_errors() -> Iterator[None]:
    """Convert a call's errors, and raise Unavailable if the channel is closed during the call."""
    try:
        with translate_rpc_errors():
            yield
    except asyncio.CancelledError:
        # gRPC cancels the calls of a closed channel, even if the calling task is not cancelled.
        if (task := asyncio.current_task()) is None or task.cancelling():
            raise
        raise Unavailable("the connection to the manager was closed; try again") from None


async def _write_log_messages(
    call: Any, session_id: str, subscription_id: str, messages: AsyncIterator[PublishLogsMessage]
) -> None:
    # The first message identifies the subscription, even if there is no output.
    await call.write(LogsPublishRequest(reading_id=subscription_id, session_id=session_id))
    async for message in messages:
        await call.write(
            LogsPublishRequest(
                reading_id=subscription_id,
                session_id=session_id,
                data=message.data,
                problem=message.problem,
                position=_position_to_wire(message),
                watermark_ns=message.watermark_ns,
            )
        )
    await call.done_writing()


def _request_from_wire(leader_request: LogsOrder) -> LogSubscriptionMessage | TunnelRequest:
    if leader_request.HasField("dial"):
        return TunnelRequest(leader_request.dial.manager_id, leader_request.dial.address)
    return LogSubscriptionMessage(
        leader_request.reading_id,
        from_wire(leader_request.options),
        tuple(leader_request.task_ids),
        leader_request.close,
        positions_from_wire(leader_request.positions),
        kept_from_wire(leader_request.kept),
    )


def _position_to_wire(message: PublishLogsMessage) -> LogsPosition | None:
    if message.position is None:
        return None
    return positions_to_wire({message.task_id: message.position})[0]


def _host_networks_to_wire(networks: HostNetworks | None) -> wire.HostNetworks | None:
    if networks is None:
        return None
    return wire.HostNetworks(
        subnets=networks.subnets, routes=networks.routes, bridges=networks.bridges
    )


def _api_port_from_wire(order: bytes) -> ApiPortOrder | None:
    return msgspec.msgpack.decode(order, type=ApiPortOrder) if order else None


def _session_from_wire(message: wire.SessionMessage) -> SessionMessage | LeaderRedirect:
    if message.HasField("leader"):
        return LeaderRedirect(message.leader.node_id, message.leader.address)
    return SessionMessage(
        session_id=message.session_id,
        heartbeat_s=message.heartbeat_period_ms / 1000,
        managers=tuple((manager.node_id, manager.address) for manager in message.managers),
        role=_ROLES.get(message.role, NodeRole.WORKER),
        availability=_AVAILABILITIES.get(message.availability, NodeAvailability.ACTIVE),
        roots=message.root_certificates,
        renew_certificate=message.renew_certificate,
        api_port=_api_port_from_wire(message.api_port),
        trust_policy=message.trust_policy,
        has_access_policy=message.has_access_policy,
        reconnect_window_s=message.reconnect_window_ms / 1000,
        successor_address=message.successor_address,
        compatibility_level=message.compatibility_level,
        address_pools=tuple(message.address_pools),
        node_blocks=tuple(message.node_blocks),
        link_mtu=message.link_mtu,
        has_wireguard=message.has_wireguard,
    )


async def reassemble_updates(
    messages: AsyncIterable[overlay_wire.OverlayMessage],
) -> AsyncIterator[OverlayUpdate]:
    """Reassemble updates that were split into several messages.

    Applying the first fragment on its own would remove the routes in the remaining fragments.
    """
    update: OverlayUpdate | None = None
    async for message in messages:
        fragment = update_from_wire(message)
        update = fragment if update is None else merge_updates(update, fragment)
        if not message.has_more:
            yield update
            update = None
