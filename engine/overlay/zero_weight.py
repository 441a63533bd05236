"""Reset the connections to targets with weight 0: the side of a rollout that has no traffic.

Clients that keep a connection would otherwise stay on a failed canary, or on the old version, for
as long as its tasks are kept. Only connections by a virtual address or a published port are reset.
A client of a task's own address chose that task: a preview, Prometheus, the gateway.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Final

import structlog

from engine.networks.sandbox import HOST
from engine.overlay.env import OverlayEnv
from engine.overlay.state import Flow

log = structlog.get_logger(__name__)

GRACE_CALLS: Final = 5
"""Requests in progress have this many calls of `reset_unweighted`, one a second, to finish."""


def record_weights(
    env: OverlayEnv, network_id: str, removed: Iterable[str], weights: Iterable[Mapping[str, int]]
) -> None:
    """Record the addresses of targets that left their services, and new weights by address."""
    unweighted = env.state.unweighted
    for address in removed:
        unweighted.pop(Flow(network_id, address), None)
    for targets in weights:
        for address, weight in targets.items():
            if not weight:
                unweighted.setdefault(Flow(network_id, address), 0)
            elif unweighted:
                unweighted.pop(Flow(network_id, address), None)


async def reset_unweighted(env: OverlayEnv) -> None:
    """Reset the connections to targets whose grace has just ended."""
    due: dict[str, set[str]] = {}
    for flow, age in env.state.unweighted.items():
        env.state.unweighted[flow] = age + 1
        if age == GRACE_CALLS:
            due.setdefault(flow.network_id, set()).add(flow.address)
    for network_id, addresses in due.items():
        await _reset_on_network(env, network_id, addresses)


async def _reset_on_network(env: OverlayEnv, network_id: str, addresses: Collection[str]) -> None:
    sandboxes = env.store.sandboxes_on(network_id)
    paths = [env.links.namespace_path(sandbox.container_id) for sandbox in sandboxes]
    # The host sends clients of published ports to its own tasks over `docker_gwbridge`.
    gwbridge_addresses = [
        address
        for sandbox in sandboxes
        if any(
            endpoint.network_id == network_id and overlay_address in addresses
            for endpoint in sandbox.endpoints
            for overlay_address in endpoint.addresses
        )
        for endpoint in sandbox.endpoints
        if endpoint.is_hidden
        for address in endpoint.addresses
    ]
    failed = await env.flows.reset(paths, addresses) if paths else {}
    ports = {port for _, port in env.state.published_ports}
    if gwbridge_addresses and ports:
        failed |= await env.flows.reset([HOST], gwbridge_addresses, ports)
    for path, error in failed.items():
        log.warning("network.flows_remain", place=path, error=error.message)
