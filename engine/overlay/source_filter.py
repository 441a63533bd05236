"""Prevent source address spoofing by containers on an overlay network."""

from __future__ import annotations

import structlog

from engine.core.networks.nft_batch import BRIDGE
from engine.core.overlay.source_filter import TABLE, PermittedSource, SourceFilter
from engine.networks.record import NetworkRecord
from engine.overlay.env import OverlayEnv
from engine.overlay.state import NetworkState
from skep.api.errors import SkepError

log = structlog.get_logger(__name__)


async def sync_source_filter(
    env: OverlayEnv, network: NetworkRecord, net_state: NetworkState
) -> None:
    """Update the filter that restricts local containers to their own source addresses.

    The network's namespace must exist, and the sandbox must be registered before its link is
    attached: an unknown source is blocked. If the kernel lacks the nftables bridge family, this
    logs a warning and allows any source address, as Docker does.
    """
    sources = _collect_sources(env, network)
    try:
        if net_state.source_filter is not None:
            try:
                await _run_script(env, network, net_state.source_filter.update(sources))
            except SkepError as error:
                log.warning("network.source_guard_rebuilt", error=error.message)
                net_state.source_filter = None
        if net_state.source_filter is None:
            net_state.source_filter = SourceFilter(tunnel.subnet for tunnel in net_state.tunnels)
            await _run_script(env, network, net_state.source_filter.rebuild(sources))
    except SkepError as error:
        net_state.source_filter = None
        log.warning("network.source_guard_failed", network=network.name, error=error.message)
    except BaseException:
        net_state.source_filter = None
        raise


async def diff_source_filter(
    env: OverlayEnv, network: NetworkRecord, net_state: NetworkState
) -> list[str]:
    """Return one message for each difference between the actual and the desired filter.

    Errors:  Internal.
    """
    source_filter = net_state.source_filter
    if source_filter is None:
        return ["containers can forge their source addresses"]
    path = env.namespaces.path(network.id)
    actual = await env.nft.read_elements(path, TABLE, BRIDGE)
    return [f"permitted sources: {difference}" for difference in source_filter.diff(actual)]


def _collect_sources(env: OverlayEnv, network: NetworkRecord) -> dict[str, PermittedSource]:
    sources = {}
    for sandbox in env.store.sandboxes_on(network.id):
        for endpoint in sandbox.endpoints:
            if endpoint.network_id == network.id:
                settings = endpoint.settings
                addresses = settings.IPAddress, settings.GlobalIPv6Address
                sources[endpoint.link] = PermittedSource(
                    settings.MacAddress,
                    tuple(filter(None, addresses)),
                    # All scopes share the ingress network, so allow them only inbound connections.
                    may_connect=not (sandbox.is_in_scope and network.is_ingress),
                )
    return sources


async def _run_script(env: OverlayEnv, network: NetworkRecord, script: str) -> None:
    if script:
        await env.nft.run(network.id, env.namespaces.path(network.id), script)
