"""Delete the UDP flows that began while the tables of published ports were missing.

The kernel translates a flow's addresses only at its first packet. A client that keeps sending from
one port would otherwise never reach its container.
"""

from __future__ import annotations

import structlog

from engine.networks.sandbox import HOST_NETNS
from engine.overlay.env import OverlayEnv
from engine.ports.flows import FlowKind

log = structlog.get_logger(__name__)

# Each port costs a dump of the kernel's flows. With more, one dump deletes those of all ports.
_MAX_PORTS = 16
_ALL_PORTS = 0


async def delete_untranslated_flows(env: OverlayEnv) -> None:
    """Delete the flows to published UDP ports that end at the host itself. Errors: Internal."""
    ports = {number for protocol, number in env.state.published_ports if protocol == "udp"} | {
        mapping.host_port
        for sandbox in env.store.all_sandboxes()
        for mapping in sandbox.port_mappings
        if mapping.protocol == "udp" and mapping.host_port
    }
    if not ports:
        return
    addresses = await env.links.list_host_addresses()
    for port in ports if len(ports) <= _MAX_PORTS else [_ALL_PORTS]:
        errors = await env.flows.delete([HOST_NETNS], addresses, FlowKind.DATAGRAMS, port)
        for error in errors.values():
            log.warning("network.flows_remain", place=HOST_NETNS, error=error.message)
