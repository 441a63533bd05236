"""Choose and reserve host ports for a container's published ports (`--publish`)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from contextlib import ExitStack, suppress

from msgspec.structs import replace

from engine.networks.core.bindings import (
    HostAddressUnavailable,
    NoFreePort,
    PortAllocated,
    PortInUse,
    PortRequest,
    iter_candidate_ports,
    select_host_addresses,
)
from engine.networks.core.firewall import WILDCARDS, PortMapping, is_proxied, select_container_ip
from engine.networks.default_gateway import PortMappingEndpoint
from engine.networks.env import NetworksEnv
from skep.api.errors import SkepError
from skep.api.types.networks import EndpointSettings, PortBinding

# The host addresses on which a port is published, by protocol and port.
_TakenPorts = defaultdict[tuple[str, int], list[str]]


class PublishingFailed(SkepError):
    """A port could not be published; the message names the endpoint and the reason."""

    def __init__(self, container_name: str, endpoint_id: str, reason: str) -> None:
        super().__init__(
            "driver failed programming external connectivity on endpoint "
            f"{container_name} ({endpoint_id}): {reason}"
        )


def reserve_ports(
    env: NetworksEnv, requests: list[PortRequest], target: PortMappingEndpoint, default_ip: str
) -> list[PortMapping]:
    """Reserve a host port for each request and return the port mappings; roll back on error.

    A dual-stack request gets the same host port for IPv4 and IPv6. If an address family uses the
    `routed` gateway mode, it needs no host port, and the container's own port is opened instead.
    Errors:  PortAllocated, PortInUse, HostAddressUnavailable, AddressFamilyUnavailable, NoFreePort.
    """
    if not requests:
        return []
    taken: _TakenPorts = defaultdict(list)
    for sandbox in env.store.all_sandboxes():
        _mark_taken(taken, sandbox.port_mappings)
    with ExitStack() as undo:
        reserved = [
            mapping for request in requests for mapping in _build_routed_mappings(request, target)
        ]
        endpoint = _without_routed_addresses(target)
        for request in requests:
            addresses = _select_bind_addresses(request, endpoint, default_ip, target.routed)
            added = _reserve_first_free_port(env, request, endpoint, addresses, taken)
            undo.callback(release_ports, env, added)
            _mark_taken(taken, added)
            reserved += added
        undo.pop_all()
        return reserved


def _mark_taken(taken: _TakenPorts, mappings: Iterable[PortMapping]) -> None:
    for mapping in mappings:
        taken[mapping.protocol, mapping.host_port].append(mapping.host_ip)


def _build_routed_mappings(request: PortRequest, target: PortMappingEndpoint) -> list[PortMapping]:
    addresses = {4: target.settings.IPAddress, 6: target.settings.GlobalIPv6Address}
    return [
        PortMapping(request.protocol, "", 0, addresses[family], request.port)
        for family in target.routed
        if addresses[family]
    ]


def _without_routed_addresses(target: PortMappingEndpoint) -> EndpointSettings:
    """Return the endpoint settings without the addresses that use the `routed` gateway mode."""
    settings = target.settings
    return replace(
        settings,
        IPAddress="" if 4 in target.routed else settings.IPAddress,
        GlobalIPv6Address="" if 6 in target.routed else settings.GlobalIPv6Address,
    )


def may_publish(env: NetworksEnv, refs: Iterable[str]) -> bool:
    """Return whether a container on these networks can publish ports.

    A network that this node does not know yet is assumed to support published ports.
    """
    return any(
        network is None
        or network.bridge
        or network.is_remote
        or env.drivers.for_network(network).needs_gwbridge
        for network in map(env.store.find, refs)
        if network is None or not network.internal
    )


def forward_ports(env: NetworksEnv, mappings: Iterable[PortMapping]) -> None:
    """Start the userland proxy for ports that NAT does not fully cover. Errors: PortInUse."""
    for mapping in mappings:
        if needs_userland_proxy(env, mapping):
            env.reservations.forward(mapping)


def needs_userland_proxy(env: NetworksEnv, mapping: PortMapping) -> bool:
    """Return whether a port needs the userland proxy and the daemon settings allow its use."""
    settings = env.settings.current
    if settings.is_rootless:  # host traffic never enters the namespace with the NAT rules
        return bool(mapping.host_port)
    return settings.userland_proxy and is_proxied(mapping, settings.firewall_families)


def release_ports(env: NetworksEnv, mappings: list[PortMapping]) -> None:
    """Release host ports, if they are reserved."""
    for mapping in mappings:
        env.reservations.release(mapping.protocol, mapping.host_ip, mapping.host_port)


def build_port_map(
    exposed: Mapping[str, object] | frozenset[str], mappings: list[PortMapping]
) -> dict[str, list[PortBinding] | None]:
    """Return `NetworkSettings.Ports` for inspect; ports that are only exposed map to None."""
    ports: dict[str, list[PortBinding] | None] = dict.fromkeys(sorted(exposed))
    for mapping in mappings:
        key = f"{mapping.container_port}/{mapping.protocol}"
        ports[key] = [
            *(ports.get(key) or []),
            PortBinding(mapping.host_ip, str(mapping.host_port or "")),
        ]
    return ports


def _select_bind_addresses(
    request: PortRequest,
    endpoint: EndpointSettings,
    default_ip: str,
    routed_families: Collection[int],
) -> list[str]:
    addresses = {4: endpoint.IPAddress, 6: endpoint.GlobalIPv6Address}
    families = [family for family, address in addresses.items() if address]
    return select_host_addresses(request, default_ip, families, routed_families) if families else []


def _reserve_first_free_port(
    env: NetworksEnv,
    request: PortRequest,
    endpoint: EndpointSettings,
    addresses: list[str],
    taken: _TakenPorts,
) -> list[PortMapping]:
    if not addresses:
        return []
    if request.first and request.first == request.last:
        return _reserve_on_addresses(env, request, request.first, addresses, endpoint, taken)
    ephemeral_range = env.reservations.ephemeral_range()
    for port in iter_candidate_ports(
        request, ephemeral_range, env.store.next_ephemeral_port(ephemeral_range)
    ):
        with suppress(PortAllocated, PortInUse):
            return _reserve_on_addresses(env, request, port, addresses, endpoint, taken)
    raise NoFreePort


def _reserve_on_addresses(
    env: NetworksEnv,
    request: PortRequest,
    port: int,
    addresses: list[str],
    endpoint: EndpointSettings,
    taken: _TakenPorts,
) -> list[PortMapping]:
    with ExitStack() as undo:
        mappings: list[PortMapping] = []
        for host_ip in addresses:
            container_ip = select_container_ip(
                host_ip, endpoint.IPAddress, endpoint.GlobalIPv6Address
            )
            mapping = PortMapping(request.protocol, host_ip, port, container_ip, request.port)
            if any(_addresses_overlap(host_ip, ip) for ip in taken[request.protocol, port]):
                raise PortAllocated(host_ip, port)
            try:
                env.reservations.reserve(request.protocol, host_ip, port)
            except HostAddressUnavailable:
                # Without an explicit host IP, skip IPv6 if the host does not support it.
                if host_ip == "::" and not request.host_ip and mappings:
                    continue
                raise
            undo.callback(release_ports, env, [mapping])
            mappings.append(mapping)
        undo.pop_all()
        return mappings


def _addresses_overlap(first: str, second: str) -> bool:
    if (":" in first) != (":" in second):
        return False
    return first == second or first in WILDCARDS or second in WILDCARDS
