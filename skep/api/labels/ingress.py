"""Labels for a service's published ports: the traffic policy, and the health check port."""

from __future__ import annotations

from skep.api.labels.table.networks import INGRESS_HEALTH_PORT, INGRESS_POLICY
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.services import ServiceSpec


def is_local_only(spec: ServiceSpec) -> bool:
    """Return whether each node forwards traffic only to its own tasks."""
    return INGRESS_POLICY.read(spec.Labels) == "local"


def health_port(spec: ServiceSpec) -> int:
    """Return the port on which a node reports whether it runs the service's tasks; 0 if unset."""
    return INGRESS_HEALTH_PORT.read(spec.Labels)


def health_ports(spec: ServiceSpec) -> list[PortConfig]:
    """Return the health port as a port to reserve on all nodes; [] if there is none."""
    port = health_port(spec)
    return [PortConfig(Protocol="tcp", PublishedPort=port)] if port else []
