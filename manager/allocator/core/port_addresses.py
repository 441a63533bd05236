"""Apply the label `skep.publish.address` to a service's ports in the routing mesh."""

from __future__ import annotations

from collections.abc import Iterable

from manager.state.objects.network import Network
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from skep.api.labels.publish_address import check_publish_address, get_subnets, is_supported_by
from skep.api.labels.table.networks import PUBLISH_ADDRESS
from skep.api.types.cluster_networks import PortConfig, PublishMode
from skep.api.types.services import ServiceSpec


def check_address_label(spec: ServiceSpec) -> None:
    """Reject an invalid label. Errors: InvalidSpec."""
    check_publish_address(spec.Labels, _get_ports(spec))


def list_address_warnings(spec: ServiceSpec, nodes: Iterable[Node]) -> list[str]:
    """Return a warning if some nodes are too old to publish the service's ports."""
    if not PUBLISH_ADDRESS.is_set(spec.Labels):
        return []
    count = sum(not is_supported_by(node.description) for node in nodes)
    warning = (
        f"label {PUBLISH_ADDRESS}: nodes of a release before 0.3.0 do not publish these ports "
        f"at all, and the cluster has {count}: upgrade them "
        "(docker node ls shows their versions)"
    )
    return [warning] if count else []


def list_ingress_warnings(spec: ServiceSpec, networks: Iterable[Network]) -> list[str]:
    """Return a warning if the service has ports for the routing mesh, and there is none."""
    has_ports = any(map(_is_ingress, _get_ports(spec)))
    if not has_ports or any(network.spec.Ingress for network in networks):
        return []
    warning = (
        "the cluster has no ingress network, so the published ports stay closed until you run "
        "docker network create -d overlay --ingress ingress"
    )
    return [warning]


def map_port_subnets(service: Service) -> dict[tuple[str, int], tuple[str, ...]]:
    """Return the subnets of each allocated ingress port that is not published on all addresses.

    The allocator releases a port a moment after it has left the spec. Until then it is closed.
    """
    if not any(
        spec and PUBLISH_ADDRESS.is_set(spec.Labels)
        for spec in (service.spec, service.previous_spec)
    ):
        return {}
    ports = _get_ports(service.spec)
    subnets_by_port = {}
    for allocated in filter(_is_ingress, service.endpoint.Ports):
        requested = _find_requested_port(ports, allocated)
        subnets = () if requested is None else get_subnets(service.spec.Labels, requested, ports)
        if subnets is not None:
            key = allocated.Protocol or "tcp", allocated.PublishedPort
            subnets_by_port[key] = tuple(map(str, subnets))
    return subnets_by_port


def _find_requested_port(ports: list[PortConfig], allocated: PortConfig) -> PortConfig | None:
    candidates = (
        port
        for port in filter(_is_ingress, ports)
        if (port.Protocol, port.TargetPort) == (allocated.Protocol, allocated.TargetPort)
        and port.PublishedPort in (0, allocated.PublishedPort)
    )
    return max(candidates, key=lambda port: port.PublishedPort, default=None)


def _is_ingress(port: PortConfig) -> bool:
    return port.PublishMode != PublishMode.HOST


def _get_ports(spec: ServiceSpec) -> list[PortConfig]:
    return [] if spec.EndpointSpec is None else spec.EndpointSpec.Ports
