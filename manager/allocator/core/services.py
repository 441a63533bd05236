"""Allocate the published ports of a service, before its tasks run."""

from __future__ import annotations

from msgspec.structs import replace

from manager.allocator.core.ports import PortAllocator
from manager.state.objects.service import Service
from skep.api.types.cluster_networks import Endpoint, EndpointSpec

_NO_SPEC = EndpointSpec()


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
