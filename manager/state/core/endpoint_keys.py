"""Keys of the `endpoint` index, which finds the services that may use a port or a host name.

The index only returns candidates; callers must still check each service.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from skep.api.labels.certificate import list_host_names
from skep.api.labels.ingress import health_ports
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.services import ServiceSpec

ANY_HOST_KEY: Final = "host"

# Neighbouring ports share a key, so that a wide port range needs only a few keys.
_PORTS_PER_KEY: Final = 16


def format_host_key(name: str) -> str:
    """Return the index key for a host name."""
    return f"host:{name}"


def list_port_keys(ports: Iterable[int]) -> set[str]:
    """Return the index keys for published ports."""
    return {f"port:{group}" for group in {port // _PORTS_PER_KEY for port in ports if port}}


def list_endpoint_keys(
    specs: Iterable[ServiceSpec], allocated: Iterable[PortConfig] = ()
) -> list[str]:
    """Return the index keys for a service's specs and its allocated ports."""
    ports, names = [*allocated], set[str]()
    for spec in specs:
        ports += [*(spec.EndpointSpec.Ports if spec.EndpointSpec else ()), *health_ports(spec)]
        names.update(list_host_names(spec.Labels))
    keys = [*list_port_keys(port.PublishedPort for port in ports), *map(format_host_key, names)]
    return [*keys, ANY_HOST_KEY] if names else keys
