"""Filter overlay traffic with nftables.

Each network's source filter drops packets with spoofed source addresses. The host's tunnel filter
drops VXLAN packets from unknown hosts.
"""

from __future__ import annotations

from collections.abc import Collection

import structlog

from engine.networks.core.nft_batch import BRIDGE
from engine.networks.record import NetworkRecord
from engine.networks.sandbox import HOST_NETNS
from engine.overlay.core.overlay import format_differences
from engine.overlay.core.source_filter import TABLE, PermittedSource, SourceFilter
from engine.overlay.core.tunnel_filter import TunnelFilter
from engine.overlay.env import OverlayEnv
from engine.overlay.state import NetworkState
from skep.api.errors import SkepError

log = structlog.get_logger(__name__)


async def sync_source_filter(
    env: OverlayEnv, network: NetworkRecord, net_state: NetworkState
) -> None:
    """Update the filter that restricts local containers to their own source addresses.

    The network's namespace must exist, and each sandbox must be registered before its link is
    attached, because unknown sources are blocked. If the kernel has no nftables bridge family, this
    logs a warning and allows any source address, as Docker does.
    """
    sources = _collect_permitted_sources(env, network)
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
    """Return one message for each difference between the actual and the desired source filter.

    Errors:  Internal.
    """
    source_filter = net_state.source_filter
    if source_filter is None:
        return ["containers can forge their source addresses"]
    path = env.namespaces.path(network.id)
    actual = await env.nft.read_elements(path, TABLE, BRIDGE)
    return [f"permitted sources: {difference}" for difference in source_filter.diff(actual)]


def _collect_permitted_sources(
    env: OverlayEnv, network: NetworkRecord
) -> dict[str, PermittedSource]:
    sources = {}
    for sandbox in env.store.list_attached_sandboxes(network.id):
        for endpoint in sandbox.endpoints:
            if endpoint.network_id == network.id:
                sources[endpoint.link] = PermittedSource(
                    endpoint.settings.MacAddress,
                    endpoint.addresses,
                    # The ingress network is shared by all scopes of the access policy, so a scoped
                    # container may accept connections on it, but may not initiate them.
                    may_connect=not (sandbox.is_in_scope and network.is_ingress),
                )
    return sources


async def _run_script(env: OverlayEnv, network: NetworkRecord, script: str) -> None:
    if script:
        await env.nft.run(network.id, env.namespaces.path(network.id), script)


async def update_tunnel_senders(
    env: OverlayEnv, network: NetworkRecord, net_state: NetworkState
) -> None:
    """Allow only the nodes with members on a network to send its traffic. Errors: Internal."""
    assert network.overlay is not None
    pairs = net_state.list_address_pairs(network.overlay.address, env.state.node_id)
    await set_tunnel_senders(env, network, {peer for _, peer in pairs})


async def set_tunnel_senders(
    env: OverlayEnv, network: NetworkRecord, nodes: Collection[str]
) -> None:
    """Allow only these nodes to send the network's VXLAN traffic. Errors: Internal."""
    assert network.overlay is not None
    tunnel_filter = env.state.tunnel_filter
    vnis = [tunnel.vni for tunnel in network.overlay.tunnels]
    if tunnel_filter is not None:
        script = tunnel_filter.update_network(network.id, network.overlay.port, vnis, nodes)
        await _run_or_rebuild(env, tunnel_filter, script)
        return
    tunnel_filter = env.state.tunnel_filter = _new_tunnel_filter(env)
    tunnel_filter.update_network(network.id, network.overlay.port, vnis, nodes)
    await _run_or_rebuild(env, tunnel_filter, tunnel_filter.rebuild())


async def clear_tunnel_senders(env: OverlayEnv, network_id: str) -> None:
    """Remove a network from the tunnel filter after its tunnels were closed. Errors: Internal."""
    tunnel_filter = env.state.tunnel_filter
    if tunnel_filter is None:
        return
    script = tunnel_filter.remove_network(network_id)
    if tunnel_filter.is_empty:
        env.state.tunnel_filter = None
        script = tunnel_filter.delete_table()
    await _run_or_rebuild(env, tunnel_filter, script)


async def remove_stale_tunnel_filter(env: OverlayEnv) -> None:
    """At startup, delete the tunnel filter if no overlay network is in use. Errors: Internal."""
    if env.state.tunnel_filter is None:
        await env.nft.run("host", HOST_NETNS, _new_tunnel_filter(env).delete_table())


async def diff_tunnel_filter(env: OverlayEnv) -> list[str]:
    """Return one message for each difference between the actual and the desired tunnel filter.

    Errors:  Internal.
    """
    tunnel_filter = env.state.tunnel_filter or _new_tunnel_filter(env)
    actual = await env.nft.read_elements(HOST_NETNS, tunnel_filter.table)
    differences = format_differences(tunnel_filter.elements, actual)
    sender_differences = [f"permitted tunnel senders: {difference}" for difference in differences]
    firewall_elements = await env.nft.read_elements(HOST_NETNS, env.settings.current.firewall_table)
    expected = {f"tunnel_ports {port}" for port in list_tunnel_ports(env)}
    missing = sorted(expected - firewall_elements)
    return [
        *sender_differences,
        *(f"containers can reach tunnels: {element} is missing" for element in missing),
    ]


def list_tunnel_ports(env: OverlayEnv) -> set[int]:
    """Return the UDP ports of all known networks' tunnels."""
    return {network.overlay.port for network in env.store.all() if network.overlay is not None}


async def _run_or_rebuild(env: OverlayEnv, tunnel_filter: TunnelFilter, script: str) -> None:
    if not script:
        return
    try:
        await env.nft.run("host", HOST_NETNS, script)
    except SkepError as error:
        log.warning("network.tunnel_guard_rebuilt", error=error.message)
        script = tunnel_filter.delete_table() if tunnel_filter.is_empty else tunnel_filter.rebuild()
        await env.nft.run("host", HOST_NETNS, script)


def _new_tunnel_filter(env: OverlayEnv) -> TunnelFilter:
    return TunnelFilter(f"{env.settings.current.firewall_table}-tunnels")
