"""Start the node's HTTP gateway (a reverse proxy) on demand, and adopt, detach or close it."""

from __future__ import annotations

from engine.networks.sandbox import GATEWAY_SANDBOX
from engine.overlay.env import OverlayEnv
from skep.api.types.monitoring.traffic import TaskTraffic
from skep.api.types.networking.gateway import gateway_id
from skep.api.types.networking.overlay import OverlayUpdate


async def adopt_gateway(env: OverlayEnv) -> None:
    """At daemon startup, resume supervising a gateway that is still running."""
    state = env.state
    if env.store.sandbox(GATEWAY_SANDBOX) is not None and state.create_gateway is not None:
        state.gateway = state.create_gateway()
        await state.gateway.adopt()


async def prepare_routes(env: OverlayEnv, update: OverlayUpdate, node_id: str) -> None:
    """Create the gateway if the update needs it, and let the gateway prepare for the update.

    Call this before `apply_update`.
    """
    state = env.state
    state.node_id = node_id
    if (
        state.gateway is None
        and state.create_gateway is not None
        and _needs_gateway(update, node_id)
    ):
        state.gateway = state.create_gateway()
    if state.gateway is not None:
        await state.gateway.prepare(update)


async def close_gateway(env: OverlayEnv) -> None:
    """Remove the gateway, if there is one. Errors: Internal."""
    if env.state.gateway is not None:
        await env.state.gateway.close()


async def detach_gateway(env: OverlayEnv) -> None:
    """Stop supervising the gateway, if any, and leave it running for the next daemon."""
    if env.state.gateway is not None:
        await env.state.gateway.detach()


async def take_traffic(env: OverlayEnv) -> tuple[TaskTraffic, ...]:
    """Return the requests that the gateway, if any, has finished since the previous call."""
    return () if env.state.gateway is None else await env.state.gateway.take_traffic()


def _needs_gateway(update: OverlayUpdate, node_id: str) -> bool:
    own_id = gateway_id(node_id)
    return any(
        any(service.http is not None for service in network.services)
        or any(member.id == own_id for member in network.members)
        for network in update.networks
    )
