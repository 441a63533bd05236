"""The Dispatcher gRPC service: agent sessions, heartbeats, assignments and task status updates."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Final

import msgspec

from manager.allocator.core.host_networks import normalize_host_networks
from manager.caller import Caller, current_certificate
from manager.dispatcher.agent_sessions import AgentSessions
from manager.dispatcher.assignments_wire import change_to_wire, status_from_wire
from manager.dispatcher.core.assign import AssignmentChange
from manager.dispatcher.core.session_info import SessionInfo, WeightedPeer
from manager.dispatcher.env import DispatcherEnv
from manager.dispatcher.loop import DispatchLoop
from manager.feature import FeatureEnv, on_any_manager, on_leader
from manager.health.core.evidence import Evidence, get_report_period_s
from manager.loops.term import Term
from manager.state.objects.machine import DiskMark
from manager.state.queries.node_status import Registration
from protos import calls
from protos.call import decode_value
from protos.connections import from_wire as connections_from_wire
from protos.skep.v1.dispatcher_pb2 import (
    ApiValue,
    AssignmentsRequest,
    CheckMachineRequest,
    CheckMachineResponse,
    HeartbeatRequest,
    HeartbeatResponse,
    MachineState,
    Manager,
    NodeAvailability,
    NodeLeaveRequest,
    NodeRole,
    PauseRequest,
    PingRequest,
    ReportHealthRequest,
    ReportHealthResponse,
    SessionMessage,
    SessionRequest,
    UpdateTaskStatusRequest,
)
from protos.skep.v1.dispatcher_pb2 import DiskMark as WireMark
from protos.traffic import from_wire as traffic_from_wire
from protos.usage import from_wire as usage_from_wire
from skep.api.errors import InvalidArgument, Unsupported
from skep.api.swarm_errors import CloneRefused, NoLeader
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.monitoring.node_health import HealthReport
from skep.api.types.nodes import NodeAvailability as Availability
from skep.api.types.nodes import NodeDescription
from skep.api.types.nodes import NodeRole as Role
from skep.api.wire_version import VERSION
from skep.process.printable import sanitize_line
from skep.transport.server import FeedResponse

_ROLES = {Role.WORKER: NodeRole.NODE_ROLE_WORKER, Role.MANAGER: NodeRole.NODE_ROLE_MANAGER}
_AVAILABILITIES = {
    Availability.ACTIVE: NodeAvailability.NODE_AVAILABILITY_ACTIVE,
    Availability.PAUSE: NodeAvailability.NODE_AVAILABILITY_PAUSE,
    Availability.DRAIN: NodeAvailability.NODE_AVAILABILITY_DRAIN,
}

_MAX_CHECK_NAME_LENGTH: Final = 60
_MAX_BOOT_ID_LENGTH: Final = 64
_MAX_MARK: Final = 1 << 62
_PROMPT_HEARTBEAT_S: Final = 0.2


async def open_session(
    env: DispatcherEnv, caller: Caller, request: SessionRequest
) -> SessionMessage | FeedResponse[SessionInfo]:
    """Register the caller's node, and send it session messages; a follower redirects it."""
    if (term := env.current.term) is None or request.is_probe:
        if (leader := env.get_leader()) is None:
            raise NoLeader
        return SessionMessage(leader=_manager_to_wire(leader))
    sessions = term.get(AgentSessions)
    if caller.node_id == env.node_id and (senior := sessions.machines.senior_address):
        return SessionMessage(leader=Manager(address=senior))  # which refuses it as a clone
    session_id = await sessions.admit(caller.node_id, _decode_registration(caller, request))
    return FeedResponse(sessions.watch_session(caller.node_id, session_id), _session_to_wire)


async def check_machine(
    env: DispatcherEnv, caller: Caller, request: CheckMachineRequest
) -> CheckMachineResponse:
    """Judge a machine without a session; a follower names the managers that can.

    Errors:  CloneRefused, MachineUndecided, NoSuchNode.
    """
    node_id, registration = caller.node_id, _decode_registration(caller, request.machine)
    node = env.store.view().nodes.require(node_id)
    # A machine whose manager has not started cannot be the one that runs this manager.
    is_twin = node_id == env.node_id and request.state == MachineState.MACHINE_STATE_STARTING
    if (term := env.current.term) is None:
        if is_twin:
            raise CloneRefused(node.display_name, node.status.Addr)
        managers = env.get_leader(), node.manager
        return CheckMachineResponse(addresses=[manager.address for manager in managers if manager])
    sessions = term.get(AgentSessions)
    if is_twin or request.state == MachineState.MACHINE_STATE_REFUSED:
        raise await sessions.machines.refuse(node_id, registration)
    if request.state == MachineState.MACHINE_STATE_STARTING:
        await sessions.machines.check(node_id, registration)
    elif request.state == MachineState.MACHINE_STATE_LEAVING:
        await sessions.machines.forget_clone(node_id, registration)
    elif (
        node_id == env.node_id
        and not current_certificate.get().is_expired
        and await sessions.machines.settle(node_id, registration, request.machine.manager_address)
    ):
        sessions.end_session(node_id)
    return CheckMachineResponse(is_final=True)


def record_heartbeat(term: Term, caller: Caller, request: HeartbeatRequest) -> HeartbeatResponse:
    """Record a heartbeat with its samples. Errors: NoSession."""
    sessions, node_id = term.get(AgentSessions), caller.node_id
    period_s = sessions.heartbeat(node_id, request.session_id)
    if not request.repeats_health_reports:
        now_s = term.clock.now_s()
        sessions.health.evidence[node_id] = Evidence(now_s, now_s, period_s)
    if request.lag_bytes or node_id in sessions.health.lags:
        sessions.health.lags[node_id] = dict(request.lag_bytes)
    sessions.connections.record(node_id, connections_from_wire(request))
    sessions.record_usage(node_id, usage_from_wire(request))
    sessions.record_traffic(node_id, partial(traffic_from_wire, request))
    if request.time_ms:
        term.store.clock.record_reading(node_id, request.time_ms * 1_000_000, period_s)
    mark = sessions.machines.record_heartbeat(node_id, _decode_mark(request))
    if sessions.machines.is_challenged(node_id):
        period_s = min(period_s, _PROMPT_HEARTBEAT_S)
    return HeartbeatResponse(
        period_ms=round(period_s * 1000),
        next_mark=WireMark(number=mark.number, time_ns=mark.time_ns) if mark else None,
        counted_services=sessions.connections.services,
        time_ms=term.store.clock.wall_ns() // 1_000_000,
        usage_period_ms=round(sessions.stats.compute_node_period_s(node_id) * 1000),
        task_traffic_period_ms=round(sessions.stats.compute_traffic_period_s(node_id) * 1000),
    )


def answer_ping(env: FeatureEnv, caller: Caller, request: PingRequest) -> None:
    """Answer an agent that checks its connection."""


async def pause(term: Term, caller: Caller, request: PauseRequest) -> None:
    """Record that the caller's agent is restarting, stops its tasks, or cannot write to its disk.

    Errors:  NoSession, NotDone, OutcomeUnknown.
    """
    sessions = term.get(AgentSessions)
    if request.has_disk_fault:
        await sessions.record_disk_fault(caller.node_id, request.session_id)
    elif request.stops_tasks:
        await sessions.record_shutdown(caller.node_id, request.session_id)
    else:
        await sessions.pause(caller.node_id, request.session_id)


async def leave(term: Term, caller: Caller, request: NodeLeaveRequest) -> None:
    """Mark the caller's node as down, since it has left. Errors: NotDone, OutcomeUnknown."""
    sessions = term.get(AgentSessions)
    if sessions.machines.is_holder(caller.node_id, caller.host):  # and not a clone of it
        await sessions.leave(caller.node_id)


def watch_assignments(
    term: Term, caller: Caller, request: AssignmentsRequest
) -> FeedResponse[tuple[AssignmentChange, bool]]:
    """Send the caller's node its assignments, then their changes. Errors: NoSession."""
    changes = term.get(DispatchLoop).assignments(caller.node_id, request.session_id)
    return FeedResponse(changes, partial(change_to_wire, request.version))


async def report_tasks(term: Term, caller: Caller, request: UpdateTaskStatusRequest) -> None:
    """Store task statuses. Errors: NoSession, Overloaded, InvalidReportedState, ForeignTask."""
    async with term.get(AgentSessions).load.task_reports:
        term.check_current()
        reports = [(update.task_id, status_from_wire(update.status)) for update in request.updates]
        await term.get(DispatchLoop).report(caller.node_id, request.session_id, reports)


def report_health(term: Term, caller: Caller, request: ReportHealthRequest) -> ReportHealthResponse:
    """Record the faults of the caller's node. Errors: NoSession, InvalidArgument."""
    sessions, node_id = term.get(AgentSessions), caller.node_id
    sessions.attach(node_id, request.session_id)
    report = decode_value(request.report, HealthReport)
    sessions.record_link_mtu(node_id, report.link_mtu_bytes)
    sessions.health.put(node_id, msgspec.structs.replace(report, link_mtu_bytes=0))
    now_s, period_s = term.clock.now_s(), get_report_period_s(len(term.store.view().nodes))
    if request.HasField("pending_check"):
        checked_s = now_s - request.age_ms / 1000
        pending = sanitize_line(request.pending_check, _MAX_CHECK_NAME_LENGTH)
        sessions.health.evidence[node_id] = Evidence(checked_s, now_s, period_s, pending)
    return ReportHealthResponse(
        hostnames=sessions.list_peer_hostnames(node_id), period_ms=round(period_s * 1000)
    )


HANDLERS: Final = (
    on_any_manager(calls.SESSION, open_session),
    on_any_manager(calls.CHECK_MACHINE, check_machine),
    on_any_manager(calls.PING, answer_ping),
    on_leader(calls.HEARTBEAT, record_heartbeat),
    on_leader(calls.PAUSE, pause),
    on_leader(calls.LEAVE, leave),
    on_leader(calls.WATCH_ASSIGNMENTS, watch_assignments),
    on_leader(calls.REPORT_TASKS, report_tasks),
    on_leader(calls.REPORT_HEALTH, report_health),
)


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


def _decode_registration(caller: Caller, request: SessionRequest) -> Registration:
    if len(request.boot_id) > _MAX_BOOT_ID_LENGTH:
        raise InvalidArgument(f"a boot id may have at most {_MAX_BOOT_ID_LENGTH} characters")
    return Registration(
        description=_decode_description(request.description),
        address=request.address or caller.host,
        data_path_address=request.data_path_address,
        host_networks=_decode_host_networks(request),
        has_disk_fault=request.has_disk_fault,
        key_digest=caller.key_digest,
        source=caller.host,
        boot_id=request.boot_id,
        uptime_s=request.uptime_s,
        disk_mark=_decode_mark(request),
    )


def _decode_mark(request: SessionRequest | HeartbeatRequest) -> DiskMark | None:
    if not request.HasField("disk_mark"):
        return None
    mark = request.disk_mark
    if mark.number > _MAX_MARK or mark.time_ns < 0:
        raise InvalidArgument("the mark of the node's disk is out of range")
    return DiskMark(mark.number, mark.time_ns)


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


def _decode_description(value: ApiValue) -> NodeDescription:
    if value.version > VERSION:
        raise Unsupported(
            f"the node describes itself in version {value.version}; this manager reads up to "
            f"{VERSION}: upgrade the managers first"
        )
    return decode_value(value.msgpack, NodeDescription)
