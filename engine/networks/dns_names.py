"""Names of sandboxes for the resolver, and which networks each may ask about."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from api.ids import short_id
from engine.core.networks.dns import DnsEntry, DnsView
from engine.networks.default_gateway import by_priority
from engine.networks.record import NetworkRecord, SandboxRecord
from engine.networks.sandbox import GATEWAY_SANDBOX

DEFAULT_BRIDGE = "bridge"
GWBRIDGE = "docker_gwbridge"


def dns_names(
    container_id: str, container_name: str, hostname: str, aliases: Iterable[str]
) -> list[str]:
    """Return the names of a container on a user-defined network, its own first, each once."""
    names = [container_name, *aliases, short_id(container_id), hostname]
    return list(dict.fromkeys(each for each in names if each))


def entries_of(record: SandboxRecord) -> dict[str, DnsEntry]:
    """Return a sandbox's names and addresses, by network id; the default bridge has none."""
    if record.container_id == GATEWAY_SANDBOX:
        return {}  # its names could hide those of a service
    return {
        each.network_id: DnsEntry(
            names=tuple(each.settings.DNSNames),
            ipv4=each.settings.IPAddress,
            ipv6=each.settings.GlobalIPv6Address,
        )
        for each in record.endpoints
        if each.settings.DNSNames
    }


def view_of(record: SandboxRecord, networks: Mapping[str, NetworkRecord]) -> DnsView:
    """Return the names that the container of a sandbox may look up."""
    pairs = [
        (networks[each.network_id], each)
        for each in record.endpoints
        if each.network_id in networks
        and each.network_name != DEFAULT_BRIDGE
        and not each.is_hidden
        and not networks[each.network_id].is_ingress
    ]
    links: dict[str, str] = {}
    for _, endpoint in pairs:
        for link in endpoint.settings.Links or []:
            target, _, alias = link.partition(":")
            links[(alias or target).lower()] = target.lower()
    return DnsView(
        networks=tuple((network.id, network.name) for network, _ in by_priority(pairs)),
        subnets=tuple(subnet.subnet for network, _ in pairs for subnet in network.subnets),
        links=links,
        may_forward=any(
            each.network_id in networks and not networks[each.network_id].internal
            for each in record.endpoints
        ),
    )
