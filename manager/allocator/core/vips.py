"""Virtual IPs (VIPs) of services: one per address family on each of a service's overlays."""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping

from manager.allocator.core.addresses import AddressAllocator, Attachments
from manager.state.core.node_local import NODE_LOCAL_NETWORKS
from manager.state.objects.service import Service
from skep.api.labels.http import http_settings
from skep.api.types.cluster_networks import (
    EndpointSpec,
    EndpointVirtualIP,
    NetworkAttachmentConfig,
    PublishMode,
    ResolutionMode,
)
from skep.api.types.services import ServiceSpec


def get_network_attachments(spec: ServiceSpec) -> list[NetworkAttachmentConfig]:
    """Return the networks in the task template, or else in the deprecated `Networks` field."""
    return spec.TaskTemplate.Networks or spec.Networks


def is_on_ingress(spec: ServiceSpec) -> bool:
    """Return whether a service needs the ingress network, for ports or the HTTP gateway."""
    ports = spec.EndpointSpec.Ports if spec.EndpointSpec is not None else []
    return any(port.PublishMode != PublishMode.HOST for port in ports) or needs_ingress_for_gateway(
        spec
    )


def needs_ingress_for_gateway(spec: ServiceSpec) -> bool:
    """Return whether a service has HTTP routes but no network for the gateway to use."""
    settings = None if get_network_attachments(spec) else http_settings(spec.Labels)
    return settings is not None and bool(settings.hosts)


def list_service_networks(spec: ServiceSpec, ingress_id: str) -> list[str]:
    """Return the ids of a service's cluster networks, the ingress network first.

    `ingress_id` is "" if there is none.
    """
    targets = [
        config.Target
        for config in get_network_attachments(spec)
        if config.Target not in NODE_LOCAL_NETWORKS
    ]
    ingress = [ingress_id] if ingress_id and is_on_ingress(spec) else []
    return list(dict.fromkeys([*ingress, *targets]))


def has_vips(service: Service, ingress_id: str, node_local_ids: Container[str]) -> bool:
    """Return whether the service has VIPs on exactly the networks that require a VIP."""
    network_ids = {vip.NetworkID for vip in service.endpoint.VirtualIPs}
    return network_ids == set(_list_vip_networks(service, ingress_id, node_local_ids))


def allocate_vips(
    service: Service, ingress_id: str, addresses: AddressAllocator, node_local_ids: Container[str]
) -> list[EndpointVirtualIP]:
    """Allocate a service's VIPs, keeping any existing VIPs.

    Errors:  AddressesExhausted, NetworkGone.
    """
    return [
        EndpointVirtualIP(NetworkID=network_id, Addr=address)
        for network_id in _list_vip_networks(service, ingress_id, node_local_ids)
        for address in addresses.allocate(service.id, network_id)
    ]


def vips_by_network(vips: Iterable[EndpointVirtualIP]) -> Attachments:
    """Group VIPs by network id."""
    addresses: dict[str, list[str]] = {}
    for vip in vips:
        addresses.setdefault(vip.NetworkID, []).append(vip.Addr)
    return addresses


def group_vip_addresses(vips: Iterable[EndpointVirtualIP]) -> Mapping[str, tuple[str, ...]]:
    """Group VIPs by network id, without their prefix length."""
    return {
        network_id: tuple(address.partition("/")[0] for address in addresses)
        for network_id, addresses in vips_by_network(vips).items()
    }


def _list_vip_networks(
    service: Service, ingress_id: str, node_local_ids: Container[str]
) -> list[str]:
    endpoint_spec = service.spec.EndpointSpec or EndpointSpec()
    if endpoint_spec.Mode == ResolutionMode.DNSRR:
        return []
    network_ids = list_service_networks(service.spec, ingress_id)
    return [network_id for network_id in network_ids if network_id not in node_local_ids]
