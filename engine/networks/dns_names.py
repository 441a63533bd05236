"""The DNS entries of sandboxes, and the networks whose names each sandbox can resolve."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from engine.core.links import parse_link
from engine.networks.core.dns import DnsEntry, DnsView
from engine.networks.default_gateway import sort_by_priority
from engine.networks.record import NetworkRecord, SandboxRecord
from engine.networks.sandbox import GATEWAY_SANDBOX
from skep.api.ids import short_id

DEFAULT_BRIDGE = "bridge"
GWBRIDGE = "docker_gwbridge"


def build_dns_names(
    container_id: str, container_name: str, hostname: str, aliases: Iterable[str]
) -> list[str]:
    """Return a container's deduplicated DNS names on a user-defined network, its own name first."""
    names = [container_name, *aliases, short_id(container_id), hostname]
    return list(dict.fromkeys(name for name in names if name))


def build_dns_entries(record: SandboxRecord) -> dict[str, DnsEntry]:
    """Return a sandbox's DNS entries by network id. The default bridge has no entries."""
    if record.container_id == GATEWAY_SANDBOX:
        return {}  # the HTTP gateway's names could shadow service names
    return {
        endpoint.network_id: DnsEntry(
            names=tuple(endpoint.settings.DNSNames),
            ipv4=endpoint.settings.IPAddress,
            ipv6=endpoint.settings.GlobalIPv6Address,
        )
        for endpoint in record.endpoints
        if endpoint.settings.DNSNames
    }


def build_dns_view(record: SandboxRecord, networks: Mapping[str, NetworkRecord]) -> DnsView:
    """Return the networks whose names a container may resolve, and its `--link` aliases."""
    resolvable_endpoints = [
        (networks[endpoint.network_id], endpoint)
        for endpoint in record.endpoints
        if endpoint.network_id in networks
        and endpoint.network_name != DEFAULT_BRIDGE
        and not endpoint.is_hidden
        and not networks[endpoint.network_id].is_ingress
    ]
    links: dict[tuple[str, str], str] = {}
    for _, endpoint in resolvable_endpoints:
        for link in endpoint.settings.Links or []:
            target, alias = parse_link(link.lower())
            links[endpoint.network_id, alias] = target
    ordered = [network for network, _ in sort_by_priority(resolvable_endpoints)]
    if record.stack:  # on a shared network, another stack may use the same aliases
        ordered.sort(key=lambda network: network.stack != record.stack)
    return DnsView(
        networks=tuple((network.id, network.name) for network in ordered),
        stack=record.stack.lower(),
        subnets=tuple(
            subnet.subnet for network, _ in resolvable_endpoints for subnet in network.subnets
        ),
        links=links,
        may_forward=any(
            endpoint.network_id in networks and not networks[endpoint.network_id].internal
            for endpoint in record.endpoints
        ),
    )
