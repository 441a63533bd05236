"""Register the overlay networks, the gateway, and the MTU and subnets that they depend on."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from agent.feature import DaemonContext, NodeContext, NodeFeature, log_failure
from agent.health.monitor import HealthMonitor
from agent.hooks import HeartbeatHooks, Hooks
from agent.host.cached_interfaces import CachedInterfaces
from agent.host.interfaces import list_interfaces
from agent.link.messages import SessionMessage
from agent.overlay.bridge_subnets import BridgeSubnets
from agent.overlay.engine_overlay import EngineOverlay, ManagerAttachments
from agent.overlay.gateway import check_gateway
from agent.overlay.journal import OverlayJournal
from agent.overlay.mtu import MtuTracker
from agent.overlay.sync import OverlaySync
from agent.wireguard.sync import WireGuardSync
from engine.containers.connect import disconnect
from engine.overlay.gateway import close_gateway
from engine.paths.report import list_silent_nodes, probe_paths
from engine.ports.cluster import NoAttachments
from engine.wiring import Engine
from skep.api.types.networks import NetworkDisconnectRequest


def build_hooks(
    sync: OverlaySync, wireguard: WireGuardSync, apply_addressing: Callable[[SessionMessage], None]
) -> Hooks:
    """Return the hooks that keep the networks in sync, once WireGuard's phase is known."""

    async def on_settings(message: SessionMessage) -> None:
        sync.heartbeat_s = message.heartbeat_s
        apply_addressing(message)

    counter = sync.connections
    return Hooks(
        start=sync.restore,
        loops=sync.list_loops(),
        session_loops=lambda link: wireguard.hold_back(sync.list_session_loops(link)),
        on_settings=on_settings,
        heartbeat=HeartbeatHooks(
            "connection reports", fill=counter.fill_heartbeat, on_response=counter.on_heartbeat
        ),
        wait_for_networks=sync.wait_until_connected,
    )


def _create(context: NodeContext) -> Hooks:
    engine, node, clock = context.engine, context.node, context.clock
    plane, journal = EngineOverlay(engine.overlay, list_interfaces), _open_journal(engine)
    sync = OverlaySync(plane, clock, lambda: node.node_id, lambda: node.data_path_address, journal)
    engine.overlay.state.attachments = ManagerAttachments(context.add(sync))
    mtu = MtuTracker(
        engine.overlay,
        clock,
        context.get(CachedInterfaces).list_interfaces,
        lambda: (node.data_path_address, node.state.local),  # the data path may be NATed
        engine.wireguard,
    )
    bridges = BridgeSubnets(engine.containers.networks)
    health = context.get(HealthMonitor)
    health.set_path_source(mtu.list_broken_paths, partial(probe_paths, engine.overlay))
    health.list_silent_nodes = partial(list_silent_nodes, engine.overlay)
    health.get_link_mtu = lambda: mtu.measured_bytes
    health.is_receiving_changes = lambda: sync.is_connected
    health.add_problem_source("the MTU", mtu.list_problems)
    health.add_problem_source("the overlay networks", sync.list_problems)
    health.add_problem_source("the networks' start", sync.list_startup_problems)
    health.add_problem_source("the bridges' subnets", bridges.list_problems)
    health.add_check("the gateway", partial(check_gateway, plane.gateway_report, clock))

    def apply_addressing(message: SessionMessage) -> None:
        bridges.set_ranges(message.address_pools, message.node_blocks, node.state.local)
        mtu.set_cluster_mtu(message.link_mtu)

    hooks = build_hooks(sync, context.get(WireGuardSync), apply_addressing)
    return hooks.with_loops({"MTU": mtu.run})


async def _leave(context: DaemonContext, _node_id: str) -> None:
    """Remove the swarm's networks. Containers that are not tasks are disconnected, and kept."""
    engine = context.engine
    engine.overlay.state.attachments = NoAttachments()
    engine.containers.networks.store.avoided_subnets.clear()
    overlay = EngineOverlay(engine.overlay)
    await _open_journal(engine).remove()
    await log_failure(close_gateway(engine.overlay))
    await overlay.set_keys(())
    for network_id in overlay.network_ids():
        for sandbox in engine.overlay.networks.store.list_attached_sandboxes(network_id):
            request = NetworkDisconnectRequest(Container=sandbox.container_id, Force=True)
            await log_failure(
                disconnect(engine.containers, network_id, request), container=sandbox.container_id
            )
        await log_failure(overlay.drop(network_id), network=network_id)


def _open_journal(engine: Engine) -> OverlayJournal:
    return OverlayJournal(engine.containers.settings.current.exec_root)


FEATURE: Final = NodeFeature(_create, _leave)
