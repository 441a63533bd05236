"""Delete the conntrack entries of UDP flows that began before their port was published.

The kernel translates a flow's addresses only on its first packet. A client that keeps sending from
the same source port would never reach the container unless its entry is deleted. So the deletion
must follow the change of the NAT rules.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

import structlog

from engine.networks.core.firewall import PortMapping
from engine.networks.env import NetworksEnv
from engine.networks.ports.flows import FlowKind
from engine.networks.sandbox import HOST_NETNS

log = structlog.get_logger(__name__)

# Deleting one port's flows takes a conntrack dump. Above this many ports, use one dump for all.
_MAX_FLOW_DUMPS = 16
_ALL_PORTS = 0


def select_udp_ports(mappings: Iterable[PortMapping]) -> set[int]:
    """Return the UDP host ports of these mappings."""
    return {
        mapping.host_port for mapping in mappings if mapping.protocol == "udp" and mapping.host_port
    }


async def delete_host_flows(env: NetworksEnv, ports: Collection[int]) -> None:
    """Delete the untranslated UDP flows to these ports of the host. Errors: Internal."""
    if ports:
        await delete_local_flows(env, HOST_NETNS, await env.links.list_host_addresses(), ports)


async def delete_local_flows(
    env: NetworksEnv, namespace_path: str, addresses: Collection[str], ports: Collection[int]
) -> None:
    """Delete the UDP flows that end at these ports of a namespace's own addresses."""
    for port in ports if len(ports) <= _MAX_FLOW_DUMPS else [_ALL_PORTS]:
        errors = await env.flows.delete([namespace_path], addresses, FlowKind.DATAGRAMS, port)
        for error in errors.values():
            log.warning("network.flows_remain", place=namespace_path, error=error.message)
