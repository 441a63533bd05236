"""Move the tunnels of overlay networks into WireGuard and out again, while containers use them."""

from __future__ import annotations

import structlog

from engine.networks.record import NetworkRecord
from engine.overlay.core.addressing import TunnelAddressing, build_addressing
from engine.overlay.core.overlay import diff_tables
from engine.overlay.encryption import sync_encryption
from engine.overlay.env import OverlayEnv
from engine.overlay.filters import update_tunnel_senders
from engine.overlay.namespace import build_namespace_spec, list_overlay_networks, update_namespace
from engine.overlay.state import NetworkState
from skep.api.errors import SkepError
from skep.api.types.networking.wireguard import WireGuardConfig

log = structlog.get_logger(__name__)


def restore_wireguard(env: OverlayEnv, config: WireGuardConfig | None) -> None:
    """Set the saved configuration. Call it at startup, before the containers are restored."""
    env.state.addressing = build_addressing(config)


async def set_wireguard(env: OverlayEnv, config: WireGuardConfig | None) -> None:
    """Make all tunnels send and accept as the configuration's phase says; None means off.

    Call it while the interface is up: after creating it, and before removing it.
    Errors:  Internal, once all other networks have been updated. The next call tries again.
    """
    await set_addressing(env, build_addressing(config))


async def set_addressing(env: OverlayEnv, addressing: TunnelAddressing) -> None:
    """Apply an addressing to all networks that do not have it yet. Errors: Internal."""
    state, errors = env.state, []
    async with state.update_lock:
        if addressing.phase is not state.addressing.phase:
            log.info("overlay.wireguard_phase_changed", phase=addressing.phase)
        state.addressing = addressing
        state.addressing_changed.notify()
        for network in list_overlay_networks(env):
            try:
                async with state.lock(network.id):
                    net_state = state.find(network.id)
                    if net_state is not None:
                        await _readdress(env, network, net_state)
            except SkepError as error:
                errors.append(error)
    if errors:
        raise errors[0]


async def _readdress(env: OverlayEnv, network: NetworkRecord, net_state: NetworkState) -> None:
    if net_state.set_addressing(env.state.addressing, env.state.node_id):
        net_state.has_stale_tunnels = True
        env.state.notify_routes_changed(net_state)
    if net_state.has_stale_tunnels and net_state.is_open:
        # The filter and the IPsec policies must exist before the first packet needs them.
        await update_tunnel_senders(env, network, net_state)
        await sync_encryption(env)
        change = diff_tables(await env.namespaces.read_tables(network.id), net_state.peers.tables())
        await env.namespaces.move_tunnels(build_namespace_spec(network, net_state), change)
        await update_namespace(env, network, net_state)
    net_state.has_stale_tunnels = False
