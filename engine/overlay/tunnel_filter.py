"""Accept tunnel packets only from nodes with members on the same network."""

from __future__ import annotations

from collections.abc import Collection

import structlog

from api.errors import SkepError
from engine.core.overlay.difference_lines import difference_lines
from engine.core.overlay.tunnel_filter import TunnelGuard
from engine.networks.record import NetworkRecord
from engine.networks.sandbox import HOST
from engine.overlay.env import OverlayEnv

log = structlog.get_logger(__name__)


async def guard_tunnels(env: OverlayEnv, network: NetworkRecord, nodes: Collection[str]) -> None:
    """Let exactly these nodes send into a network's tunnels. Errors: Internal."""
    assert network.overlay is not None
    guard = env.state.guard
    vnis = [tunnel.vni for tunnel in network.overlay.tunnels]
    if guard is not None:
        text = guard.change(network.id, network.overlay.port, vnis, nodes)
        await _run_or_rebuild(env, guard, text)
        return
    guard = env.state.guard = _new_guard(env)
    guard.change(network.id, network.overlay.port, vnis, nodes)
    await _run_or_rebuild(env, guard, guard.rebuild())


async def unguard_tunnels(env: OverlayEnv, network_id: str) -> None:
    """Remove a network whose tunnels are closed from the guard. Errors: Internal."""
    guard = env.state.guard
    if guard is None:
        return
    text = guard.release(network_id)
    if guard.is_empty:
        env.state.guard = None
        text = guard.removal()
    await _run_or_rebuild(env, guard, text)


async def sweep_guard(env: OverlayEnv) -> None:
    """After a daemon start without overlay networks, remove the guard. Errors: Internal."""
    if env.state.guard is None:
        await env.nft.run("host", HOST, _new_guard(env).removal())


async def examine_guard(env: OverlayEnv) -> list[str]:
    """Return a line for each difference between the kernel's table and the desired one.

    Errors:  Internal.
    """
    guard = env.state.guard or _new_guard(env)
    present = await env.nft.elements(HOST, guard.table)
    lines = difference_lines(guard.elements, present)
    sender_lines = [f"permitted tunnel senders: {line}" for line in lines]
    firewall_elements = await env.nft.elements(HOST, env.settings.current.firewall_table)
    expected = {f"tunnel_ports {port}" for port in tunnel_ports(env)}
    missing = sorted(expected - firewall_elements)
    return [
        *sender_lines,
        *(f"containers can reach tunnels: {element} is missing" for element in missing),
    ]


def tunnel_ports(env: OverlayEnv) -> set[int]:
    """Return the UDP ports of all known networks' tunnels."""
    return {network.overlay.port for network in env.store.all() if network.overlay is not None}


async def _run_or_rebuild(env: OverlayEnv, guard: TunnelGuard, text: str) -> None:
    if not text:
        return
    try:
        await env.nft.run("host", HOST, text)
    except SkepError as error:
        log.warning("network.tunnel_guard_rebuilt", error=error.message)
        text = guard.removal() if guard.is_empty else guard.rebuild()
        await env.nft.run("host", HOST, text)


def _new_guard(env: OverlayEnv) -> TunnelGuard:
    return TunnelGuard(f"{env.settings.current.firewall_table}-tunnels")
