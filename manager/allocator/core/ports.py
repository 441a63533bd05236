"""Allocate the ports that services publish, before their tasks run.

Ingress ports are published on every node (the routing mesh).
Host-mode ports are per node, and are reserved by the scheduler instead.
Source:  Docker's swarm mode: dynamic ports range from 30000 to 32767, and a service keeps its
         dynamic port for as long as it publishes the same target port.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from manager.state.objects.network import Network
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.ingress import health_ports
from skep.api.labels.publish_address import check_publish_address, get_subnets, is_supported_by
from skep.api.labels.table.networks import PUBLISH_ADDRESS
from skep.api.types.cluster_networks import Endpoint, EndpointSpec, PortConfig, PublishMode
from skep.api.types.services import ServiceSpec

DYNAMIC_PORT_START, DYNAMIC_PORT_END = 30000, 32767

_PortKey = tuple[str, int]
_NO_SPEC = EndpointSpec()


class PortsExhausted(InvalidSpec):
    """All ports of the dynamic range are in use."""

    def __init__(self, protocol: str) -> None:
        super().__init__(
            f"no {protocol} port from {DYNAMIC_PORT_START} to {DYNAMIC_PORT_END} is free"
        )


class PortAllocator:
    """The ingress ports of all services.

    Changing a service takes two steps: `plan`, then `reserve`.
    """

    def __init__(self, services: Iterable[Service] = ()) -> None:
        self._owners: dict[_PortKey, str] = {}
        self._keys_by_service: dict[str, list[_PortKey]] = {}
        self._next = DYNAMIC_PORT_START
        for service in services:
            self.reserve(service, service.endpoint)

    def owner(self, protocol: str, port: int) -> str | None:
        """Return the id of the service that publishes a port."""
        return self._owners.get((protocol, port))

    def reserve(self, service: Service, endpoint: Endpoint) -> None:
        """Record a service's published ports and health port, replacing its previous ports."""
        self.release(service.id)
        for port in (*endpoint.Ports, *health_ports(service.spec)):
            if _is_ingress(port) and port.PublishedPort:
                self._owners[get_port_key(port)] = service.id
                self._keys_by_service.setdefault(service.id, []).append(get_port_key(port))

    def release(self, service_id: str) -> None:
        """Release all ports of a service."""
        for key in self._keys_by_service.pop(service_id, ()):
            if self._owners.get(key) == service_id:
                del self._owners[key]

    def plan(
        self, service_id: str, requested: Sequence[PortConfig], current: Sequence[PortConfig]
    ) -> list[PortConfig]:
        """Return the ports that a service will publish, without reserving them.

        A target port keeps the dynamic port that it was assigned before.
        Errors:  PortsExhausted, PortConflict.
        """
        planned_keys: set[_PortKey] = {
            get_port_key(port) for port in requested if port.PublishedPort
        }
        previous_ports = {
            _target_key(port): port.PublishedPort for port in current if _is_ingress(port)
        }
        ports: list[PortConfig] = []
        for port in requested:
            if not _is_ingress(port):
                ports.append(port)
                continue
            if not port.PublishedPort:
                port = replace(port, PublishedPort=previous_ports.pop(_target_key(port), 0))  # noqa: PLW2901
            if not port.PublishedPort or not self._is_free(port, service_id):
                port = self._choose_dynamic_port(port, service_id, planned_keys)  # noqa: PLW2901
            planned_keys.add(get_port_key(port))
            ports.append(port)
        return ports

    def _choose_dynamic_port(
        self, port: PortConfig, service_id: str, planned_keys: set[_PortKey]
    ) -> PortConfig:
        if port.PublishedPort:
            raise PortConflict(port.PublishedPort, self._owners[get_port_key(port)])
        span = DYNAMIC_PORT_END - DYNAMIC_PORT_START + 1
        for offset in range(span):
            number = DYNAMIC_PORT_START + (self._next - DYNAMIC_PORT_START + offset) % span
            candidate = replace(port, PublishedPort=number)
            if get_port_key(candidate) not in planned_keys and self._is_free(candidate, service_id):
                self._next = number + 1
                return candidate
        raise PortsExhausted(port.Protocol)

    def _is_free(self, port: PortConfig, service_id: str) -> bool:
        return self._owners.get(get_port_key(port), service_id) == service_id


class PortConflict(InvalidSpec):
    """Another service already publishes the port."""

    def __init__(self, port: int, owner: str) -> None:
        super().__init__(f"port '{port}' is already in use by service {owner}")
        self.owner = owner


def has_allocated_ports(service: Service) -> bool:
    """Return whether the service has the ports that its spec needs."""
    return service.endpoint.Spec == (service.spec.EndpointSpec or _NO_SPEC)


def allocate_endpoint(service: Service, ports: PortAllocator) -> Endpoint:
    """Return the service's endpoint. The caller records it in `ports` when it is committed.

    Errors:  PortsExhausted, PortConflict.
    """
    spec = service.spec.EndpointSpec or _NO_SPEC
    published = ports.plan(service.id, spec.Ports, service.endpoint.Ports)
    return replace(service.endpoint, Spec=spec, Ports=published)


def _is_ingress(port: PortConfig) -> bool:
    return port.PublishMode != PublishMode.HOST


def get_port_key(port: PortConfig) -> _PortKey:
    """Return the protocol and the published number of a port."""
    return port.Protocol or "tcp", port.PublishedPort


def _target_key(port: PortConfig) -> tuple[str, int, str]:
    return port.Protocol or "tcp", port.TargetPort, port.Name


def check_address_label(spec: ServiceSpec) -> None:
    """Validate the label that restricts the addresses of published ports. Errors: InvalidSpec."""
    check_publish_address(spec.Labels, _get_ports(spec))


def list_address_warnings(spec: ServiceSpec, nodes: Iterable[Node]) -> list[str]:
    """Return a warning if some nodes are too old to publish the service's ports."""
    if not PUBLISH_ADDRESS.is_set(spec.Labels):
        return []
    count = sum(not is_supported_by(node.description) for node in nodes)
    warning = (
        f"label {PUBLISH_ADDRESS}: nodes of a release before 0.3.0 do not publish these ports "
        f"at all, and the cluster has {count}: upgrade them "
        "(skep node ls shows their versions)"
    )
    return [warning] if count else []


def list_ingress_warnings(spec: ServiceSpec, networks: Iterable[Network]) -> list[str]:
    """Return a warning if the service publishes ingress ports but no ingress network exists."""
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

    The allocator releases a port shortly after its removal from the spec. Until then, it is closed.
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
            subnets_by_port[get_port_key(allocated)] = tuple(map(str, subnets))
    return subnets_by_port


def _find_requested_port(ports: list[PortConfig], allocated: PortConfig) -> PortConfig | None:
    candidates = (
        port
        for port in filter(_is_ingress, ports)
        if (port.Protocol, port.TargetPort) == (allocated.Protocol, allocated.TargetPort)
        and port.PublishedPort in (0, allocated.PublishedPort)
    )
    return max(candidates, key=lambda port: port.PublishedPort, default=None)


def _get_ports(spec: ServiceSpec) -> list[PortConfig]:
    return [] if spec.EndpointSpec is None else spec.EndpointSpec.Ports
