"""Labels for a service's published ports: the traffic policy, and the health check port."""

from __future__ import annotations

from skep.api.cluster_errors import InvalidSpec
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.services import ServiceSpec

POLICY_LABEL = "skep.ingress.policy"
HEALTH_PORT_LABEL = "skep.ingress.health-port"
_LOCAL, _CLUSTER = "local", "cluster"
_MAX_PORT = 65535


def check_ingress_labels(spec: ServiceSpec) -> None:
    """Reject invalid labels. Errors: InvalidSpec."""
    policy, port = spec.Labels.get(POLICY_LABEL, ""), spec.Labels.get(HEALTH_PORT_LABEL, "")
    if policy not in {"", _LOCAL, _CLUSTER}:
        raise InvalidSpec(f"label {POLICY_LABEL}: expected {_LOCAL} or {_CLUSTER}, not {policy!r}")
    if port and not health_port(spec):
        raise InvalidSpec(
            f"label {HEALTH_PORT_LABEL}: {port!r} is not a port from 1 to {_MAX_PORT}"
        )


def is_local_only(spec: ServiceSpec) -> bool:
    """Return whether each node forwards traffic only to its own tasks."""
    return spec.Labels.get(POLICY_LABEL) == _LOCAL


def health_port(spec: ServiceSpec) -> int:
    """Return the port on which a node reports whether it runs the service's tasks; 0 if unset."""
    text = spec.Labels.get(HEALTH_PORT_LABEL, "")
    is_number = text.isascii() and text.isdecimal() and len(text) <= len(str(_MAX_PORT))
    return int(text) if is_number and int(text) <= _MAX_PORT else 0


def health_ports(spec: ServiceSpec) -> list[PortConfig]:
    """Return the health port as a port to reserve on all nodes; [] if there is none."""
    port = health_port(spec)
    return [PortConfig(Protocol="tcp", PublishedPort=port)] if port else []
