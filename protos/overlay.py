"""Convert overlay updates, attachments and gateway reports to and from protobuf messages.

A member is a container's endpoint on a network. A target is a member that a service's load balancer
forwards to, with a weight.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import msgspec

from protos.skep.v1 import dispatcher_pb2, overlay_pb2
from skep.api.errors import Unsupported
from skep.api.types.cluster_networks import ClusterNetwork, PortConfig
from skep.api.types.networking.gateway import GatewayReport, HttpRoute
from skep.api.types.networking.overlay import (
    AttachmentAddresses,
    Member,
    NetworkUpdate,
    OverlayGroup,
    OverlayKey,
    OverlayService,
    OverlayUpdate,
    TargetsChange,
)
from skep.api.wire_version import VERSION, required_version


def to_wire(update: OverlayUpdate) -> overlay_pb2.OverlayMessage:
    """Convert an overlay update to a message."""
    return overlay_pb2.OverlayMessage(
        complete=update.is_complete,
        networks=map(change_to_wire, update.networks),
        sequence=update.sequence,
        keys=None if update.keys is None else _keys_to_wire(update.keys),
    )


def from_wire(message: overlay_pb2.OverlayMessage) -> OverlayUpdate:
    """Convert a message to an overlay update. Errors: Unsupported for a newer network format."""
    return OverlayUpdate(
        is_complete=message.complete,
        networks=tuple(map(_change_from_wire, message.networks)),
        sequence=message.sequence,
        keys=_keys_from_wire(message.keys) if message.HasField("keys") else None,
    )


def attachment_to_wire(attachment: AttachmentAddresses) -> overlay_pb2.AttachResponse:
    """Convert a container's attachment to a message."""
    return overlay_pb2.AttachResponse(
        network=_network_to_wire(attachment.network), addresses=attachment.addresses
    )


def attachment_from_wire(response: overlay_pb2.AttachResponse) -> AttachmentAddresses:
    """Convert a message to an attachment. Errors: Unsupported for a newer network format."""
    return AttachmentAddresses(_network_from_wire(response.network), tuple(response.addresses))


def report_to_wire(session_id: str, report: GatewayReport) -> overlay_pb2.ReportRequest:
    """Convert a gateway report to a message."""
    return overlay_pb2.ReportRequest(session_id=session_id, report=msgspec.msgpack.encode(report))


def report_from_wire(request: overlay_pb2.ReportRequest) -> GatewayReport:
    """Convert a message to a gateway report. Errors: Unsupported if it cannot be decoded."""
    try:
        return msgspec.msgpack.decode(request.report, type=GatewayReport)
    except msgspec.MsgspecError as error:
        raise Unsupported(f"cannot decode a gateway report: {error}") from error


def change_to_wire(change: NetworkUpdate) -> overlay_pb2.NetworkChange:
    """Convert the update of one network to a message."""
    return overlay_pb2.NetworkChange(
        network_id=change.network_id,
        gone=change.is_gone,
        complete=change.network is not None,
        network=None if change.network is None else _network_to_wire(change.network),
        members=map(_member_to_wire, change.members),
        removed_members=change.removed_members,
        services=map(_service_to_wire, change.services),
        removed_services=change.removed_services,
        targets=map(_targets_to_wire, change.targets),
    )


def _change_from_wire(change: overlay_pb2.NetworkChange) -> NetworkUpdate:
    return NetworkUpdate(
        network_id=change.network_id,
        is_gone=change.gone,
        network=_network_from_wire(change.network) if change.complete else None,
        members=tuple(map(_member_from_wire, change.members)),
        removed_members=tuple(change.removed_members),
        services=tuple(map(_service_from_wire, change.services)),
        removed_services=tuple(change.removed_services),
        targets=tuple(map(_targets_from_wire, change.targets)),
    )


def _network_to_wire(network: ClusterNetwork) -> dispatcher_pb2.ApiValue:
    """Encode a network, tagged with the oldest format version that supports all of its fields."""
    return dispatcher_pb2.ApiValue(
        version=required_version(network), msgpack=msgspec.msgpack.encode(network)
    )


def _network_from_wire(value: dispatcher_pb2.ApiValue) -> ClusterNetwork:
    if value.version > VERSION:
        raise Unsupported(
            f"the managers send networks in version {value.version}; this node supports up to "
            f"{VERSION}: upgrade it"
        )
    try:
        return msgspec.msgpack.decode(value.msgpack, type=ClusterNetwork)
    except msgspec.MsgspecError as error:
        raise Unsupported(f"cannot decode a network: {error}") from error


def _member_to_wire(member: Member) -> overlay_pb2.Member:
    return overlay_pb2.Member(
        id=member.id,
        names=member.names,
        addresses=member.addresses,
        node_id=member.node_id,
        node_address=member.node_address,
    )


def _member_from_wire(member: overlay_pb2.Member) -> Member:
    return Member(
        id=member.id,
        names=tuple(member.names),
        addresses=tuple(member.addresses),
        node_id=member.node_id,
        node_address=member.node_address,
    )


def _service_to_wire(service: OverlayService) -> overlay_pb2.ServiceEndpoint:
    route = b"" if service.http is None else msgspec.msgpack.encode(service.http)
    # An older node would ignore a guard, and send every host name to the main port.
    is_hidden = service.http is not None and (
        service.http.options.has_guard or any(rule.port for rule in service.http.hosts)
    )
    targets, wire_group = service.targets, None
    if (group := service.group) is not None:
        wire_group = overlay_pb2.ReplicationGroup(
            member_ids=group.member_ids,
            primary_id=group.primary_id,
            targets=_weights_to_wire(targets),
        )
        targets = group.select_targets(targets, group.primary_id)
    message = overlay_pb2.ServiceEndpoint(
        id=service.id,
        names=service.names,
        addresses=service.addresses,
        targets=_weights_to_wire(targets),
        group=wire_group,
        local_only=service.is_local_only,
        health_port=service.health_port,
        drain_seconds=service.drain_s,
        http=b"" if is_hidden else route,
        guarded_http=route if is_hidden else b"",
    )
    for port in service.ports:
        protocol = port.Protocol or "tcp"
        subnets = service.port_subnets.get((protocol, port.PublishedPort))
        if service.is_guarded_port(port):
            ports = message.guarded_ports
        else:
            ports = message.ports if subnets is None else message.limited_ports
        ports.add(
            protocol=protocol, published=port.PublishedPort, target=port.TargetPort, subnets=subnets
        )
    return message


def _service_from_wire(service: overlay_pb2.ServiceEndpoint) -> OverlayService:
    route = _route_from_wire(service.guarded_http or service.http)
    guarded_ports = service.guarded_ports if route and route.options.has_guard else ()
    limited_ports = (*service.limited_ports, *(port for port in guarded_ports if port.subnets))
    targets, group = service.targets, None
    if service.HasField("group"):
        targets = service.group.targets
        group = OverlayGroup(tuple(service.group.member_ids), service.group.primary_id)
    return OverlayService(
        id=service.id,
        names=tuple(service.names),
        addresses=tuple(service.addresses),
        targets={target.member_id: target.weight for target in targets},
        group=group,
        ports=tuple(
            PortConfig(Protocol=port.protocol, PublishedPort=port.published, TargetPort=port.target)
            for port in (*service.ports, *service.limited_ports, *guarded_ports)
        ),
        port_subnets={
            (port.protocol, port.published): tuple(port.subnets) for port in limited_ports
        },
        is_local_only=service.local_only,
        health_port=service.health_port,
        http=route,
        drain_s=service.drain_seconds,
    )


def _route_from_wire(data: bytes) -> HttpRoute | None:
    """Decode an HTTP route; return None if it is absent or unreadable.

    Without a route, the node balances the service's traffic per connection instead of per request.
    """
    try:
        return msgspec.msgpack.decode(data, type=HttpRoute) if data else None
    except msgspec.MsgspecError:
        return None


def _targets_to_wire(change: TargetsChange) -> overlay_pb2.TargetsChange:
    return overlay_pb2.TargetsChange(
        service_id=change.service_id,
        targets=_weights_to_wire(change.targets),
        removed=change.removed,
        canaries=change.canaries,
    )


def _targets_from_wire(change: overlay_pb2.TargetsChange) -> TargetsChange:
    return TargetsChange(
        service_id=change.service_id,
        targets={target.member_id: target.weight for target in change.targets},
        removed=tuple(change.removed),
        canaries=tuple(change.canaries),
    )


def _weights_to_wire(targets: Mapping[str, int]) -> list[overlay_pb2.Target]:
    return [overlay_pb2.Target(member_id=id_, weight=weight) for id_, weight in targets.items()]


def _keys_to_wire(keys: Iterable[OverlayKey]) -> overlay_pb2.NetworkKeys:
    return overlay_pb2.NetworkKeys(
        keys=[overlay_pb2.NetworkKey(secret=key.secret, lamport_time=key.clock) for key in keys]
    )


def _keys_from_wire(message: overlay_pb2.NetworkKeys) -> tuple[OverlayKey, ...]:
    return tuple(OverlayKey(key.lamport_time, key.secret) for key in message.keys)
