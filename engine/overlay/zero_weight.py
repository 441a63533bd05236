"""Reset connections to load-balancing targets whose weight has dropped to 0.

A rollout sets the weight of its canary or stable tasks to 0 to take them out of service.

Clients with long-lived connections would otherwise stay on a failed canary, or on the old version,
for as long as those tasks run. Only connections through a VIP or a published port are reset. Direct
connections to a task's IP (previews, Prometheus, the HTTP gateway) are left open.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Final

import structlog

from engine.networks.sandbox import HOST_NETNS
from engine.overlay.env import OverlayEnv
from engine.overlay.state import FlowTarget

log = structlog.get_logger(__name__)

GRACE_PERIOD_TICKS: Final = 5
"""The grace period for in-flight requests, counted in `reset_zero_weight_connections` calls.

The agent calls that function once per second.
"""


def record_weights(
    env: OverlayEnv, network_id: str, removed: Iterable[str], weights: Iterable[Mapping[str, int]]
) -> None:
    """Track the targets whose weight is 0, and stop tracking the `removed` addresses."""
    ages = env.state.zero_weight_ages
    for address in removed:
        ages.pop(FlowTarget(network_id, address), None)
    for targets in weights:
        for address, weight in targets.items():
            if not weight:
                ages.setdefault(FlowTarget(network_id, address), 0)
            elif ages:
                ages.pop(FlowTarget(network_id, address), None)


async def reset_zero_weight_connections(env: OverlayEnv) -> None:
    """Reset the connections to targets whose grace period has just expired."""
    expired: dict[str, set[str]] = {}
    for target, age in env.state.zero_weight_ages.items():
        env.state.zero_weight_ages[target] = age + 1
        if age == GRACE_PERIOD_TICKS:
            expired.setdefault(target.network_id, set()).add(target.address)
    for network_id, addresses in expired.items():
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
    errors = await env.flows.reset(paths, addresses) if paths else {}
    ports = {port for _, port in env.state.published_ports}
    if gwbridge_addresses and ports:
        errors |= await env.flows.reset([HOST_NETNS], gwbridge_addresses, ports)
    for path, error in errors.items():
        log.warning("network.flows_remain", place=path, error=error.message)
