"""Create and remove the network namespaces of overlay networks.

A network has a namespace, with a bridge and VXLAN tunnels, only while a local container uses it.
"""

from __future__ import annotations

from collections.abc import Iterable

import structlog

from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from engine.overlay.core.overlay import TablesChange, diff_tables
from engine.overlay.encryption import (
    disable_encryption,
    enable_encryption,
    filter_cleartext,
    remove_stale_encryption,
)
from engine.overlay.env import OverlayEnv
from engine.overlay.filters import (
    clear_tunnel_senders,
    remove_stale_tunnel_filter,
    set_tunnel_senders,
    sync_source_filter,
    update_tunnel_senders,
)
from engine.overlay.ports.overlay import OverlayNamespaceSpec
from engine.overlay.state import NetworkState

log = structlog.get_logger(__name__)


async def open_namespace(env: OverlayEnv, network: NetworkRecord) -> None:
    """Create the network's namespace with all known peers, unless it exists.

    Register the container's sandbox first. This prevents a concurrent close of the namespace, and
    adds the sandbox's addresses to the source filter before its link is attached.
    Errors:  EncryptionUnavailable, Internal.
    """
    async with env.state.lock(network.id):
        net_state = get_network_state(env, network)
        if not net_state.is_open:
            await _open(env, network, net_state)
        await sync_source_filter(env, network, net_state)


async def close_unused_namespaces(env: OverlayEnv, endpoints: Iterable[EndpointRecord]) -> None:
    """Close the namespaces of these endpoints' networks that have no local container left.

    Errors:  Internal.
    """
    for network_id in {endpoint.network_id for endpoint in endpoints}:
        await close_unused_namespace(env, network_id)


async def close_unused_namespace(env: OverlayEnv, network_id: str) -> None:
    """Remove a network's namespace if no local container uses it.

    The network itself may already have been deleted from the store.

    Errors:  Internal.
    """
    async with env.state.lock(network_id):
        net_state = env.state.find(network_id)
        if net_state is None or not net_state.is_open:
            return
        if env.store.list_attached_sandboxes(network_id):
            if (network := env.store.find(network_id)) is not None:
                await sync_source_filter(env, network, net_state)
            return
        env.nft.close(network_id)
        net_state.source_filter = None
        await env.namespaces.close(network_id)
        await disable_encryption(env, network_id)
        await clear_tunnel_senders(env, network_id)
        net_state.is_open = False


async def remove_stale_namespaces(env: OverlayEnv) -> None:
    """At daemon startup, remove namespaces that no sandbox uses. Errors: Internal."""
    for network_id in await env.namespaces.keys():
        if not env.store.list_attached_sandboxes(network_id):
            await env.namespaces.close(network_id)
            log.info("network.overlay_removed", network_id=network_id)
    await remove_stale_tunnel_filter(env)
    await remove_stale_encryption(env)


async def adopt_namespace(env: OverlayEnv, network: NetworkRecord) -> bool:
    """At daemon startup, adopt a network's existing namespace; return False if there is none.

    Its neighbour and FDB entries are left unchanged until the managers' first update, except
    for those that would send outside WireGuard while it is on.
    """
    if not await env.namespaces.exists(network.id):
        return False
    async with env.state.lock(network.id):
        net_state = get_network_state(env, network)
        if not net_state.is_open:
            await enable_encryption(env, network)
            await env.namespaces.open(build_namespace_spec(network, net_state))
            await filter_cleartext(env, network)
            await _adopt_peers(env, network, net_state)
            net_state.is_open = True
            await sync_source_filter(env, network, net_state)
    return True


async def _adopt_peers(env: OverlayEnv, network: NetworkRecord, net_state: NetworkState) -> None:
    forwarding = (await env.namespaces.read_tables(network.id)).forwarding
    nodes = set(filter(net_state.addressing.may_send_to, set(forwarding.values())))
    forbidden = tuple(key for key, node in forwarding.items() if node not in nodes)
    await env.namespaces.update_tables(network.id, TablesChange(removed_forwarding=forbidden))
    await set_tunnel_senders(env, network, nodes)


def get_network_state(env: OverlayEnv, network: NetworkRecord) -> NetworkState:
    """Return the in-memory state of an overlay network, creating it if necessary."""
    assert network.overlay is not None
    return env.state.get_or_create(network.id, tuple(network.overlay.tunnels))


def list_overlay_networks(
    env: OverlayEnv, sandbox: SandboxRecord | None = None
) -> list[NetworkRecord]:
    """Return the node's overlay networks, or only the networks of one sandbox."""
    ids = None if sandbox is None else {endpoint.network_id for endpoint in sandbox.endpoints}
    return [
        network
        for network in env.store.all()
        if network.overlay is not None and (ids is None or network.id in ids)
    ]


async def reconcile_tables(
    env: OverlayEnv, network: NetworkRecord, net_state: NetworkState
) -> None:
    """Reconcile the neighbour and FDB entries with the known peers. Errors: Internal."""
    actual = await env.namespaces.read_tables(network.id)
    await env.namespaces.update_tables(network.id, diff_tables(actual, net_state.peers.tables()))


async def update_namespace(
    env: OverlayEnv, network: NetworkRecord, net_state: NetworkState
) -> None:
    """Update an existing namespace to match the network's record. Errors: Internal."""
    await update_tunnel_senders(env, network, net_state)
    await enable_encryption(env, network)
    await env.namespaces.open(build_namespace_spec(network, net_state))
    await filter_cleartext(env, network)
    await reconcile_tables(env, network, net_state)


async def _open(env: OverlayEnv, network: NetworkRecord, net_state: NetworkState) -> None:
    try:
        await enable_encryption(env, network)
        await update_tunnel_senders(env, network, net_state)
        await env.namespaces.open(build_namespace_spec(network, net_state))
        await filter_cleartext(env, network)
        await reconcile_tables(env, network, net_state)
    except BaseException:
        env.nft.close(network.id)
        await env.namespaces.close(network.id)
        await disable_encryption(env, network.id)
        await clear_tunnel_senders(env, network.id)
        raise
    net_state.is_open = True


def build_namespace_spec(network: NetworkRecord, net_state: NetworkState) -> OverlayNamespaceSpec:
    """Return the desired namespace of an overlay network."""
    overlay = network.overlay
    assert overlay is not None
    return OverlayNamespaceSpec(
        key=network.id,
        tunnels=tuple(overlay.tunnels),
        mtu=network.mtu,
        local=net_state.addressing.choose_source(overlay.address),
        port=overlay.port,
    )
