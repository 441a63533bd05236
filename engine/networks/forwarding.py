"""Enable IP forwarding for containers, without turning the host into a general router."""

from __future__ import annotations

import structlog

from engine.networks.env import NetworksEnv

log = structlog.get_logger(__name__)


async def enable_ip_forwarding(env: NetworksEnv, *, ipv6: bool) -> None:
    """Enable IP forwarding, unless `ip-forward` is off, and block routing between host networks.

    If the engine's firewall rules are disabled, routing is not blocked, as with Docker.

    Errors:  Internal.
    """
    settings = env.settings.current
    if not settings.ip_forward:
        return
    if settings.ip_forward_no_drop:
        await env.firewall.allow_routing()
    else:
        for version in settings.firewall_families & {4, 6 if ipv6 else 4}:
            if not await env.links.is_forwarding(version):
                await _block_routing(env, version)
    await env.links.enable_forwarding(ipv6=ipv6)


async def _block_routing(env: NetworksEnv, version: int) -> None:
    own_bridges = {network.bridge for network in env.store.whole.all()}
    await env.firewall.block_routing(version, await env.links.list_virtual_uplinks() - own_bridges)
    log.info(
        "network.router_closed",
        version=version,
        reason="forwarding was off: what passes between the host's networks is dropped, "
        "unless ip-forward-no-drop is set",
    )
