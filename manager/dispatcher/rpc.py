"""The Dispatcher gRPC service: agent sessions, heartbeats, assignments and task status updates."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from functools import partial

import msgspec

from manager.allocator.core.host_networks import normalize_host_networks
from manager.caller import caller
from manager.dispatcher.agent_sessions import AgentSessions
from manager.dispatcher.assignments_wire import change_to_wire, status_from_wire
from manager.dispatcher.core.assign import AssignmentChange
from manager.dispatcher.core.session_info import SessionInfo, WeightedPeer
from manager.dispatcher.loop import DispatchLoop
from manager.raft.proposals import NotLeader
from manager.state.queries.node_status import Registration
from protos.connections import from_wire as connections_from_wire
from protos.skep.v1.dispatcher_pb2 import (
    ApiValue,
    AssignmentsRequest,
    HeartbeatRequest,
    HeartbeatResponse,
    Manager,
    NodeAvailability,
    NodeLeaveRequest,
    NodeLeaveResponse,
    NodeRole,
    PauseRequest,
    PauseResponse,
    PingRequest,
    PingResponse,
    ReportHealthRequest,
    ReportHealthResponse,
    SessionMessage,
    SessionRequest,
    UpdateTaskStatusRequest,
    UpdateTaskStatusResponse,
)
from protos.traffic import from_wire as traffic_from_wire
from protos.usage import from_wire as usage_from_wire
from skep.api.errors import InvalidArgument, Unsupported
from skep.api.swarm_errors import NoLeader
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.node_health import MAX_REPORT_BYTES, HealthReport
from skep.api.types.nodes import NodeAvailability as Availability
from skep.api.types.nodes import NodeDescription
from skep.api.types.nodes import NodeRole as Role
from skep.api.wire_version import VERSION
from skep.transport.server import FeedResponse, ServerCall

_ROLES = {Role.WORKER: NodeRole.NODE_ROLE_WORKER, Role.MANAGER: NodeRole.NODE_ROLE_MANAGER}
_AVAILABILITIES = {
    Availability.ACTIVE: NodeAvailability.NODE_AVAILABILITY_ACTIVE,
    Availability.PAUSE: NodeAvailability.NODE_AVAILABILITY_PAUSE,
    Availability.DRAIN: NodeAvailability.NODE_AVAILABILITY_DRAIN,
}


class DispatcherService:
    """Serves agents on the leader; a follower redirects them to the leader.

    get_sessions:  returns the current term's sessions, or None on a follower.
    get_dispatch:  returns the current term's dispatch loop, or None on a follower.
    get_leader:    returns the leader's address, or None if it is unknown.
    """

    def __init__(
        self,
        get_sessions: Callable[[], AgentSessions | None],
        get_dispatch: Callable[[], DispatchLoop | None],
        get_leader: Callable[[], WeightedPeer | None],
    ) -> None:
        self._get_sessions = get_sessions
        self._get_dispatch = get_dispatch
        self._get_leader = get_leader

    async def Session(
        self, request: SessionRequest, context: ServerCall
    ) -> SessionMessage | FeedResponse[SessionInfo]:
        """Register the caller's node, and send it session messages until the session ends."""
        sessions = self._get_sessions()
        if sessions is None or request.is_probe:
            return SessionMessage(leader=self._build_leader_redirect())
        node_id = caller().node_id
        registration = Registration(
            description=_decode_description(request.description),
            address=request.address or context.connection.peer_host,
            data_path_address=request.data_path_address,
            host_networks=_decode_host_networks(request),
        )
        session_id = await sessions.admit(node_id, registration)
        return FeedResponse(sessions.watch_session(node_id, session_id), _session_to_wire)

    def Heartbeat(self, request: HeartbeatRequest, context: ServerCall) -> HeartbeatResponse:
        """Record a heartbeat of the caller's node. Errors: NoSession, NotLeader."""
        sessions = self._require_sessions()
        node_id = caller().node_id
        period_s = sessions.heartbeat(node_id, request.session_id)
        sessions.connections.record(node_id, connections_from_wire(request))
        sessions.record_usage(node_id, usage_from_wire(request))
        sessions.record_traffic(node_id, partial(traffic_from_wire, request))
        return HeartbeatResponse(
            period_ms=round(period_s * 1000),
            counted_services=sessions.connections.services,
            time_ms=time.time_ns() // 1_000_000,
            usage_period_ms=round(sessions.stats.compute_node_period_s(node_id) * 1000),
            task_traffic_period_ms=round(sessions.stats.compute_traffic_period_s(node_id) * 1000),
        )

    def Ping(self, request: PingRequest, context: ServerCall) -> PingResponse:
        """Answer an agent that checks its connection."""
        return PingResponse()

    async def Pause(self, request: PauseRequest, context: ServerCall) -> PauseResponse:
        """Record that the caller's agent is restarting, so that its node is not marked down.

        Errors:  NoSession, NotLeader, NotDone, OutcomeUnknown.
        """
        sessions = self._require_sessions()
        await sessions.pause(caller().node_id, request.session_id)
        return PauseResponse()

    async def Leave(self, request: NodeLeaveRequest, context: ServerCall) -> NodeLeaveResponse:
        """Mark the caller's node as down, since it has left the swarm.

        Errors:  NotLeader, NotDone, OutcomeUnknown.
        """
        await self._require_sessions().leave(caller().node_id)
        return NodeLeaveResponse()

    def Assignments(
        self, request: AssignmentsRequest, context: ServerCall
    ) -> FeedResponse[tuple[AssignmentChange, bool]]:
        """Send the caller's node its assignments, then their changes.

        Errors:  NoSession, NotLeader.
        """
        changes = self._require_dispatch().assignments(caller().node_id, request.session_id)
        return FeedResponse(changes, partial(change_to_wire, request.version))

    async def UpdateTaskStatus(
        self, request: UpdateTaskStatusRequest, context: ServerCall
    ) -> UpdateTaskStatusResponse:
        """Store the task statuses that the caller's node reports.

        Errors:  NoSession, NotLeader, Overloaded; InvalidReportedState, ForeignTask.
        """
        sessions = self._require_sessions()
        async with sessions.load.task_reports:
            reports = [
                (update.task_id, status_from_wire(update.status)) for update in request.updates
            ]
            await self._require_dispatch().report(caller().node_id, request.session_id, reports)
        return UpdateTaskStatusResponse()

    def ReportHealth(
        self, request: ReportHealthRequest, context: ServerCall
    ) -> ReportHealthResponse:
        """Record the faults of the caller's node. Errors: NoSession, NotLeader, InvalidArgument."""
        sessions, node_id = self._require_sessions(), caller().node_id
        sessions.attach(node_id, request.session_id)
        report = _decode_health(request.report)
        sessions.record_link_mtu(node_id, report.link_mtu_bytes)
        sessions.health.put(node_id, msgspec.structs.replace(report, link_mtu_bytes=0))
        return ReportHealthResponse(hostnames=sessions.list_peer_hostnames(node_id))

    def _require_sessions(self) -> AgentSessions:
        sessions = self._get_sessions()
        if sessions is None:
            raise NotLeader
        return sessions

    def _require_dispatch(self) -> DispatchLoop:
        dispatch = self._get_dispatch()
        if dispatch is None:
            raise NotLeader
        return dispatch

    def _build_leader_redirect(self) -> Manager:
        leader = self._get_leader()
        if leader is None:
            raise NoLeader
        return _manager_to_wire(leader)


def _session_to_wire(info: SessionInfo) -> Iterator[SessionMessage]:
    cluster_info = info.cluster
    yield SessionMessage(
        session_id=info.session_id,
        heartbeat_period_ms=round(cluster_info.heartbeat_period_s * 1000),
        successor_address=cluster_info.successor_address,
        compatibility_level=cluster_info.compatibility_level,
        address_pools=cluster_info.address_pools,
        node_blocks=cluster_info.node_blocks,
        link_mtu=cluster_info.link_mtu,
        has_wireguard=cluster_info.has_wireguard,
        managers=[_manager_to_wire(peer) for peer in cluster_info.managers],
        role=_ROLES[info.role],
        root_certificates=cluster_info.roots.encode(),
        renew_certificate=info.renew,
        api_port=msgspec.msgpack.encode(info.api_port) if info.api_port else b"",
        trust_policy=cluster_info.trust_policy,
        has_access_policy=cluster_info.has_access_policy,
        reconnect_window_ms=round(cluster_info.reconnect_window_s * 1000),
        availability=_AVAILABILITIES[Availability(info.availability)],
    )


def _decode_host_networks(request: SessionRequest) -> HostNetworks | None:
    if not request.HasField("host_networks"):
        return None
    wire = request.host_networks
    networks = HostNetworks(
        subnets=tuple(wire.subnets), routes=tuple(wire.routes), bridges=tuple(wire.bridges)
    )
    try:
        return normalize_host_networks(networks)
    except ValueError as error:
        raise InvalidArgument(f"invalid networks of the node: {error}") from error


def _manager_to_wire(peer: WeightedPeer) -> Manager:
    return Manager(node_id=peer.node_id, address=peer.address, weight=peer.weight)


def _decode_health(report: bytes) -> HealthReport:
    if len(report) > MAX_REPORT_BYTES:
        raise InvalidArgument(f"a health report may have at most {MAX_REPORT_BYTES} bytes")
    try:
        return msgspec.msgpack.decode(report, type=HealthReport)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise InvalidArgument(f"invalid health report: {error}") from error


def _decode_description(value: ApiValue) -> NodeDescription:
    if value.version > VERSION:
        raise Unsupported(
            f"the node describes itself in version {value.version}; this manager reads up to "
            f"{VERSION}: upgrade the managers first"
        )
    try:
        return msgspec.msgpack.decode(value.msgpack, type=NodeDescription)
    except msgspec.MsgspecError as error:
        raise InvalidArgument(f"invalid description of a node: {error}") from error
