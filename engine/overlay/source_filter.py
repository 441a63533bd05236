"""Restrict containers on an overlay network to their own source addresses."""

from __future__ import annotations

import structlog

from api.errors import SkepError
from engine.core.networks.nft_batch import BRIDGE
from engine.core.overlay.source_filter import TABLE, PermittedSource, SourceGuard
from engine.networks.record import NetworkRecord
from engine.overlay.env import OverlayEnv
from engine.overlay.state import NetworkState

log = structlog.get_logger(__name__)


async def guard_sources(env: OverlayEnv, network: NetworkRecord, net_state: NetworkState) -> None:
    """Let this node's containers on a network send only from their own addresses.

    The network's namespace must exist, and the sandbox must be registered before its link is
    attached: an unknown source is blocked. If the kernel cannot filter bridges, log a warning and
    let containers send from any address, as Docker does.
    """
    sources = _sources(env, network)
    try:
        if net_state.sources is not None:
            try:
                await _run(env, network, net_state.sources.change(sources))
            except SkepError as error:
                log.warning("network.source_guard_rebuilt", error=error.message)
                net_state.sources = None
        if net_state.sources is None:
            net_state.sources = SourceGuard(tunnel.subnet for tunnel in net_state.tunnels)
            await _run(env, network, net_state.sources.rebuild(sources))
    except SkepError as error:
        net_state.sources = None
        log.warning("network.source_guard_failed", network=network.name, error=error.message)
    except BaseException:
        net_state.sources = None
        raise


async def examine_sources(
    env: OverlayEnv, network: NetworkRecord, net_state: NetworkState
) -> list[str]:
    """Return a line for each difference between the kernel's table and the desired one.

    Errors:  Internal.
    """
    guard = net_state.sources
    if guard is None:
        return ["containers can forge their source addresses"]
    path = env.namespaces.path(network.id)
    present = await env.nft.elements(path, TABLE, BRIDGE)
    return [f"permitted sources: {line}" for line in guard.differences(present)]


def _sources(env: OverlayEnv, network: NetworkRecord) -> dict[str, PermittedSource]:
    sources = {}
    for sandbox in env.store.sandboxes_on(network.id):
        for endpoint in sandbox.endpoints:
            if endpoint.network_id == network.id:
                settings = endpoint.settings
                addresses = settings.IPAddress, settings.GlobalIPv6Address
                sources[endpoint.link] = PermittedSource(
                    settings.MacAddress, tuple(filter(None, addresses))
                )
    return sources


async def _run(env: OverlayEnv, network: NetworkRecord, text: str) -> None:
    if text:
        await env.nft.run(network.id, env.namespaces.path(network.id), text)
