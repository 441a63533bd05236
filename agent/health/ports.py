"""Report the published ports that another program on the node has bound."""

from __future__ import annotations

from typing import Final

from engine.networks.core.bindings import PortInUse
from engine.overlay.env import OverlayEnv
from engine.overlay.ingress import reserve_published_ports
from skep.api.types.monitoring.node_health import NodeProblem

_MAX_LISTED_PORTS: Final = 5


async def check_port_conflicts(env: OverlayEnv) -> list[NodeProblem]:
    """Return a warning for each port of the routing mesh that another program has bound.

    Only a bind shows that a port is free, so the check also reserves the ports that have become so.
    """
    errors = reserve_published_ports(env)
    in_use = [port for port, error in errors.items() if isinstance(error, PortInUse)]
    return [
        NodeProblem(
            reason="port-conflict",
            message=f"a service publishes the port {number}/{protocol}, and takes the traffic of "
            "a container or program that listens on the same port of this node: stop that "
            "container or program, or publish another port",
            is_error=False,
        )
        for protocol, number in in_use[:_MAX_LISTED_PORTS]
    ]
