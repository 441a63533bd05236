"""Limit the size of containers' overlay packets so that they fit the path MTU between nodes.

The MTU is set on the containers' routes, not on their interfaces: an interface would also drop
oversized incoming packets, and other nodes may not have lowered their MTU yet.

The link MTU is the path MTU between nodes, or 0 if no limit applies. The route MTU is the link MTU
minus the tunnel overhead. With WireGuard, the link is its interface.
"""

from __future__ import annotations

import structlog

from engine.networks.record import NetworkRecord, SandboxRecord
from engine.overlay.core.overlay import clamp_to_min_mtu, compute_inner_mtu
from engine.overlay.encryption import is_encrypted
from engine.overlay.env import OverlayEnv
from engine.overlay.record import has_explicit_mtu
from skep.api.errors import SkepError

log = structlog.get_logger(__name__)


def get_inner_mtu(env: OverlayEnv, network: NetworkRecord, link_mtu: int) -> int:
    """Return the size of the largest container packet whose tunnel packet fits the link MTU."""
    assert network.overlay is not None
    source = env.state.addressing.choose_source(network.overlay.address)
    return compute_inner_mtu(source, link_mtu, is_encrypted=is_encrypted(network))


def get_route_mtu(env: OverlayEnv, network: NetworkRecord, link_mtu: int) -> int:
    """Return the route MTU for a network; 0 if the network's MTU fits or was set explicitly."""
    if network.overlay is None or not link_mtu or has_explicit_mtu(network):
        return 0
    mtu = get_inner_mtu(env, network, link_mtu)
    return mtu if mtu < network.mtu else 0


async def set_link_mtu(env: OverlayEnv, link_mtu: int, *, may_increase: bool) -> bool:
    """Apply a link MTU to current and future sandboxes; return whether all updates succeeded.

    Unless `may_increase` is set, a route keeps its current MTU if that is lower, for example
    because the previous daemon had lowered it.
    """
    env.state.link_mtu = link_mtu
    if not link_mtu and not may_increase:
        return True
    is_complete = True
    for container_id in [sandbox.container_id for sandbox in env.store.all_sandboxes()]:
        # Take the lock to wait for any sandbox setup or network connect in progress.
        async with env.store.lock(container_id):
            if (sandbox := env.store.sandbox(container_id)) is not None:
                is_complete &= await apply_route_mtu(env, sandbox, may_increase=may_increase)
    return is_complete


async def apply_route_mtu(
    env: OverlayEnv, sandbox: SandboxRecord, *, may_increase: bool = False
) -> bool:
    """Apply the link MTU to a sandbox's overlay routes; on failure, log it and return False."""
    for endpoint in sandbox.endpoints:
        network = env.store.find(endpoint.network_id)
        if network is None or network.overlay is None or has_explicit_mtu(network):
            continue
        if not (mtu := get_route_mtu(env, network, env.state.link_mtu)) and not may_increase:
            continue
        mtus = {version: clamp_to_min_mtu(mtu, version) for version in (4, 6)}
        container_id = sandbox.container_id
        try:
            await env.links.set_route_mtu(
                container_id, endpoint.name, mtus, may_increase=may_increase
            )
        except SkepError as error:
            log.warning("network.mtu_not_set", container_id=container_id, error=error.message)
            return False
    return True
