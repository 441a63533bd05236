"""Load the node's HTTP gateway when it is first needed."""

from __future__ import annotations

from api.types.gateway import gateway_id
from api.types.overlay import OverlayUpdate
from engine.networks.sandbox import GATEWAY_SANDBOX
from engine.overlay.env import OverlayEnv


async def adopt_gateway(env: OverlayEnv) -> None:
    """After a daemon start, supervise the gateway that still runs, if any."""
    state = env.state
    if env.store.sandbox(GATEWAY_SANDBOX) is not None and state.load_gateway is not None:
        state.gateway = await state.load_gateway()
        await state.gateway.adopt()


async def prepare_routes(env: OverlayEnv, update: OverlayUpdate, node_id: str) -> None:
    """Apply the urgent part of an update to the gateway; call this before `apply_update`."""
    state = env.state
    state.node_id = node_id
    if state.gateway is None and state.load_gateway is not None and _needs_gateway(update, node_id):
        state.gateway = await state.load_gateway()
    if state.gateway is not None:
        await state.gateway.prepare(update)


async def close_gateway(env: OverlayEnv) -> None:
    """Remove the gateway, if there is one. Errors: Internal."""
    if env.state.gateway is not None:
        await env.state.gateway.close()


async def detach_gateway(env: OverlayEnv) -> None:
    """Leave the gateway, if there is one, to the next daemon."""
    if env.state.gateway is not None:
        await env.state.gateway.detach()


def _needs_gateway(update: OverlayUpdate, node_id: str) -> bool:
    own_id = gateway_id(node_id)
    return any(
        any(service.http is not None for service in network.services)
        or any(member.id == own_id for member in network.members)
        for network in update.networks
    )
