"""Virtual addresses of services: one of each family on each network of a service."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from api.types.cluster_networks import (
    EndpointSpec,
    EndpointVirtualIP,
    NetworkAttachmentConfig,
    PublishMode,
    ResolutionMode,
)
from api.types.services import ServiceSpec
from manager.core.allocator.addresses import AddressAllocator, Attachments
from manager.core.allocator.node_local import NODE_LOCAL
from manager.core.objects.service import Service
from manager.gateway.core.labels import http_settings


def attachments_of(spec: ServiceSpec) -> list[NetworkAttachmentConfig]:
    """Return the networks in a service's spec: the task template's, else the older field's."""
    return spec.TaskTemplate.Networks or spec.Networks


def is_on_ingress(spec: ServiceSpec) -> bool:
    """Return whether the service is on the ingress network: for published ports, or host names."""
    ports = spec.EndpointSpec.Ports if spec.EndpointSpec is not None else []
    return any(port.PublishMode != PublishMode.HOST for port in ports) or has_hosts_only(spec)


def has_hosts_only(spec: ServiceSpec) -> bool:
    """Return whether a service has host names, but no network on which gateways reach its tasks."""
    settings = None if attachments_of(spec) else http_settings(spec.Labels)
    return settings is not None and bool(settings.hosts)


def networks_of(spec: ServiceSpec, ingress_id: str) -> list[str]:
    """Return the ids of a service's cluster networks, the ingress network first.

    `ingress_id` is "" if there is none.
    """
    named = [each.Target for each in attachments_of(spec) if each.Target not in NODE_LOCAL]
    first = [ingress_id] if ingress_id and is_on_ingress(spec) else []
    return list(dict.fromkeys([*first, *named]))


def has_vips(service: Service, ingress_id: str) -> bool:
    """Return whether the service has addresses on exactly the networks that need them."""
    present = {each.NetworkID for each in service.endpoint.VirtualIPs}
    return present == set(_wanted(service, ingress_id))


def allocate_vips(
    service: Service, ingress_id: str, addresses: AddressAllocator
) -> list[EndpointVirtualIP]:
    """Allocate a service's virtual addresses; existing ones stay.

    Errors:  AddressesExhausted, NetworkGone.
    """
    return [
        EndpointVirtualIP(NetworkID=network_id, Addr=address)
        for network_id in _wanted(service, ingress_id)
        for address in addresses.allocate(service.id, network_id)
    ]


def vips_by_network(virtual: Iterable[EndpointVirtualIP]) -> Attachments:
    """Return virtual addresses by network."""
    found: dict[str, list[str]] = {}
    for each in virtual:
        found.setdefault(each.NetworkID, []).append(each.Addr)
    return found


def bare_vips_by_network(virtual: Iterable[EndpointVirtualIP]) -> Mapping[str, tuple[str, ...]]:
    """Return virtual addresses by network, without the subnet's prefix length."""
    return {
        network_id: tuple(address.partition("/")[0] for address in found)
        for network_id, found in vips_by_network(virtual).items()
    }


def _wanted(service: Service, ingress_id: str) -> list[str]:
    endpoint = service.spec.EndpointSpec or EndpointSpec()
    if endpoint.Mode == ResolutionMode.DNSRR:
        return []
    return networks_of(service.spec, ingress_id)
