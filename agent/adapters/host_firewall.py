"""Read the host's own firewall, and report its rules that close published ports."""

from __future__ import annotations

import asyncio
import json
from contextlib import closing, suppress
from typing import Final

from agent.core.port_drops import Port, find_dropped_ports, select_foreign_chains
from api.types.gateway import HTTP_PORT, HTTPS_PORT
from api.types.node_health import NodeProblem
from engine.adapters.network.nft_context import FirewallFailed, NftContext
from engine.overlay.state import OverlayState

_MAX_NAMED_PORTS: Final = 5


async def check_host_firewall(state: OverlayState) -> list[NodeProblem]:
    """Return a warning for each chain that drops ports of the routing mesh or of the gateway."""
    ports = set(state.published_ports)
    for route in state.iter_routes():
        if route.hosts:
            ports.add(("tcp", HTTP_PORT))
        if route.certificates:
            ports.add(("tcp", HTTPS_PORT))
    return await asyncio.to_thread(find_closed_ports, ports) if ports else []


def find_closed_ports(ports: set[Port]) -> list[NodeProblem]:
    """Return the problems of the calling thread's network namespace."""
    problems = []
    with closing(NftContext()) as context:
        for chain in select_foreign_chains(json.loads(context.run("list chains", as_json=True))):
            name = f"{chain['family']} {chain['table']} {chain['name']}"
            # As JSON, since a name may have any character.
            reference = {key: chain[key] for key in ("family", "table", "name")}
            command = json.dumps({"nftables": [{"list": {"chain": reference}}]})
            with suppress(FirewallFailed):  # the chain may be gone
                listing = json.loads(context.run(command, as_json=True))
                if dropped := find_dropped_ports(listing, ports):
                    problems.append(_describe(name, sorted(dropped)))
    return problems


def _describe(chain: str, ports: list[Port]) -> NodeProblem:
    names = ", ".join(f"{number}/{protocol}" for protocol, number in ports[:_MAX_NAMED_PORTS])
    names += " and more" if len(ports) > _MAX_NAMED_PORTS else ""
    message = (
        f"its own firewall drops the published port {names}: remove the rule that "
        f"`nft list chain {chain}` shows there"
    )
    return NodeProblem(reason="port-dropped", message=message, is_error=False)
