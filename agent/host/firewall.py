"""Report third-party nftables rules on the host that interfere with Skep's ports."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from contextlib import closing, suppress
from functools import cache, partial
from typing import Any, Final

from agent.host.core.input_drops import drops_port, select_input_chains
from agent.host.core.port_drops import PortFlow, find_dropped_flows, select_foreign_chains
from engine.networks.adapters.nft_context import FirewallFailed, NftContext
from engine.networks.core.nft_batch import parse_target
from engine.overlay.core.mesh import Port
from engine.overlay.state import OverlayState
from skep.api.addresses import get_ip_version
from skep.api.errors import SkepError
from skep.api.types.monitoring.node_health import NodeProblem
from skep.api.types.networking.gateway import HTTP_PORT, HTTPS_PORT

_MAX_LISTED_PORTS: Final = 5


async def check_host_firewall(state: OverlayState) -> list[NodeProblem]:
    """Return a warning for each chain that drops traffic to routing mesh or gateway ports."""
    flows = _list_flows(state)
    return await asyncio.to_thread(find_blocked_ports, flows) if flows else []


def _list_flows(state: OverlayState) -> set[PortFlow]:
    """Return the flows to check: each published port, paired with each IPv4 port it is NATed to.

    The HTTP gateway's port redirects take precedence. Otherwise the routing mesh forwards traffic
    to a local task's target port or, for remote tasks, to the ingress sandbox's published port.
    """
    ports = set(state.published_ports)
    for route in state.iter_routes():
        if route.hosts:
            ports.add(("tcp", HTTP_PORT))
        if route.certificates:
            ports.add(("tcp", HTTPS_PORT))
    redirects = {} if state.gateway is None else state.gateway.map_host_ports()
    flows: set[PortFlow] = set()
    for port in ports:
        protocol, number = port
        if protocol == "tcp" and number in redirects:
            target_ports = {redirects[number]}
        else:
            targets = () if state.host_mesh is None else state.host_mesh.targets(port)
            target_ports = {parse_target(t)[1] for t in targets if get_ip_version(t) == 4}
        flows.update(PortFlow(protocol, number, target) for target in target_ports or {0})
    return flows


def find_blocked_ports(flows: set[PortFlow]) -> list[NodeProblem]:
    """Return a problem for each chain in this thread's network namespace that drops a flow."""
    problems = []
    with closing(NftContext()) as context:
        for chain in select_foreign_chains(json.loads(context.run("list chains", as_json=True))):
            name = f"{chain['family']} {chain['table']} {chain['name']}"
            # Send the command as JSON, since a name may contain any character.
            reference = {key: chain[key] for key in ("family", "table", "name")}
            command = json.dumps({"nftables": [{"list": {"chain": reference}}]})
            with suppress(FirewallFailed):  # the chain may have been deleted meanwhile
                listing = json.loads(context.run(command, as_json=True))
                if dropped := find_dropped_flows(chain, listing, flows):
                    problems.append(_build_problem(name, dropped, flows - dropped))
    return problems


async def find_blocking_chain(port: int, protocol: str = "tcp") -> str:
    """Return the chain that drops connections to a local port; "" if none is known to."""
    # The check is only advice, so rules that change meanwhile or have another form end it.
    with suppress(SkepError, LookupError, TypeError, ValueError, AttributeError):
        return await asyncio.to_thread(read_blocking_chain, port, protocol)
    return ""


def read_blocking_chain(port: int, protocol: str) -> str:
    """Search this thread's network namespace for such a chain. Errors: FirewallFailed."""
    with closing(NftContext()) as context:
        for chain in select_input_chains(json.loads(context.run("list chains", as_json=True))):
            if drops_port(chain, cache(partial(_list_rules, context, chain)), port, protocol):
                return f"{chain['family']} {chain['table']} {chain['name']}"
    return ""


def _list_rules(context: NftContext, base_chain: Mapping[str, Any], name: str) -> list[Any]:
    reference = {"family": base_chain["family"], "table": base_chain["table"], "name": name}
    command = json.dumps({"nftables": [{"list": {"chain": reference}}]})
    listing = json.loads(context.run(command, as_json=True))
    return [item["rule"]["expr"] for item in listing["nftables"] if "rule" in item]


def _build_problem(chain: str, dropped: set[PortFlow], allowed: set[PortFlow]) -> NodeProblem:
    ports = sorted({(flow.protocol, flow.published) for flow in dropped})
    names = ", ".join(_describe_port(port, dropped, allowed) for port in ports[:_MAX_LISTED_PORTS])
    names += " and more" if len(ports) > _MAX_LISTED_PORTS else ""
    message = (
        f"its own firewall drops the published port {names}: remove the rule that "
        f"`nft list chain {chain}` shows there"
    )
    return NodeProblem(reason="port-dropped", message=message, is_error=False)


def _describe_port(port: Port, dropped: set[PortFlow], allowed: set[PortFlow]) -> str:
    protocol, number = port
    name = f"{number}/{protocol}"
    target = min(flow.target_port for flow in dropped if flow[:2] == port)
    if any(flow[:2] == port for flow in allowed):
        return f"{name} (only the connections that go on to port {target})"
    return name if target in (0, number) else f"{name} (which goes on to port {target})"
