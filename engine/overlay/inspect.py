"""Describe the services of an overlay network from the node's own state, without a manager."""

from __future__ import annotations

from engine.overlay.state import OverlayState
from skep.api.types.networks import NetworkTaskInfo, ServiceInfo
from skep.api.types.overlay import Member


def describe_services(state: OverlayState, network_id: str) -> dict[str, ServiceInfo]:
    """Return a network's services by name, each with the tasks that may receive its traffic."""
    net_state = state.find(network_id)
    if net_state is None:
        return {}
    members = net_state.members
    return {
        service.names[0]: ServiceInfo(
            VIP=next(iter(service.addresses), ""),
            Ports=[
                f"Target: {port.TargetPort}, Publish: {port.PublishedPort}"
                for port in state.published.get(service.id, service).ports
            ],
            Tasks=[_describe_task(members[key]) for key in service.targets if key in members],
        )
        for service in net_state.services.values()
        if service.names
    }


def _describe_task(member: Member) -> NetworkTaskInfo:
    return NetworkTaskInfo(
        Name=next(iter(member.names), member.id),
        EndpointID=member.id,
        EndpointIP=next(iter(member.addresses), ""),
        Info={"Host IP": member.node_address},
    )
