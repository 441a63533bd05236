"""The messages that open and maintain a session, and their conversion to and from protobuf."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass

from msgspec import Struct

from agent.link.link import Link
from protos import calls
from protos.call import decode_value, wrap_value
from protos.skep.v1 import dispatcher_pb2 as wire
from skep.api.errors import Unsupported
from skep.api.types.auth.api_port import ApiPortOrder
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.nodes import NodeAvailability, NodeDescription, NodeRole

_ROLES = {wire.NODE_ROLE_WORKER: NodeRole.WORKER, wire.NODE_ROLE_MANAGER: NodeRole.MANAGER}
_AVAILABILITIES = {
    wire.NODE_AVAILABILITY_PAUSE: NodeAvailability.PAUSE,
    wire.NODE_AVAILABILITY_DRAIN: NodeAvailability.DRAIN,
}


class SessionRequest(Struct, frozen=True, kw_only=True):
    """The request that opens a session; the addresses come from the node's saved state."""

    description: NodeDescription
    previous_session_id: str = ""
    address: str = ""
    manager_address: str = ""
    data_path_address: str = ""
    host_networks: HostNetworks | None = None
    has_disk_fault: bool = False
    boot_id: str = ""
    uptime_s: float = 0.0
    disk_mark: tuple[int, int] | None = None  # its number and its time; None if it is unknown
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


async def watch_session(
    link: Link, registration: SessionRequest
) -> AsyncIterator[SessionMessage | LeaderRedirect]:
    """Register the node, and yield session messages. Errors: also StreamClosed."""
    async for message in link.watch(calls.SESSION, request_to_wire(registration)):
        yield _session_from_wire(message)


def request_to_wire(registration: SessionRequest) -> wire.SessionRequest:
    """Convert a request to protobuf."""
    mark = registration.disk_mark
    return wire.SessionRequest(
        description=wrap_value(registration.description),
        previous_session_id=registration.previous_session_id,
        address=registration.address,
        manager_address=registration.manager_address,
        data_path_address=registration.data_path_address,
        host_networks=_host_networks_to_wire(registration.host_networks),
        has_disk_fault=registration.has_disk_fault,
        is_probe=registration.is_probe,
        boot_id=registration.boot_id,
        uptime_s=registration.uptime_s,
        disk_mark=None if mark is None else wire.DiskMark(number=mark[0], time_ns=mark[1]),
    )


def _host_networks_to_wire(networks: HostNetworks | None) -> wire.HostNetworks | None:
    if networks is None:
        return None
    return wire.HostNetworks(
        subnets=networks.subnets, routes=networks.routes, bridges=networks.bridges
    )


def _api_port_from_wire(order: bytes) -> ApiPortOrder | None:
    return decode_value(order, ApiPortOrder, Unsupported) if order else None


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
