"""Choose the adapters of the engine's networks, overlays and HTTP gateway."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack

import structlog

from engine.events.bus import EventBus
from engine.gateway import gateway
from engine.gateway.access_log.writer import AccessLogWriter
from engine.gateway.haproxy import proxy
from engine.networks.adapters.dns_server import DnsServers
from engine.networks.adapters.host_ports import BoundPorts
from engine.networks.adapters.host_ruleset import HostRuleset
from engine.networks.adapters.links import OVERLAY_DIRECTORY, KernelLinks
from engine.networks.adapters.nftables import Nftables
from engine.networks.adapters.no_firewall import NoFirewall
from engine.networks.bridge import BridgeDriver
from engine.networks.env import NetworksEnv
from engine.networks.host_and_none import (
    HostNetworkChangeRefused,
    NoEndpointDriver,
    NoneNetworkConflict,
)
from engine.networks.macvlan import SubinterfaceDriver
from engine.networks.sandbox import HOST_NETNS
from engine.networks.store import NetworkStore
from engine.overlay.adapters.esp import KernelEsp
from engine.overlay.adapters.health_ports import HealthServers
from engine.overlay.adapters.overlays import KernelOverlayNamespaces
from engine.overlay.adapters.sandbox_nft import SandboxNft
from engine.overlay.adapters.tracked_flows import KernelFlows
from engine.overlay.driver import OverlayDriver
from engine.overlay.env import OverlayEnv
from engine.overlay.gateway import detach_gateway
from engine.overlay.ports.gateway import NodeGateway
from engine.overlay.state import OverlayState
from engine.paths import prober
from engine.paths.primaries import follow_primaries
from engine.paths.saved_primaries import load_primaries
from engine.plugins.catalog import PluginCatalog
from engine.plugins.networks import driver as remote_driver
from engine.ports.records import Records
from engine.rootless import host_ports
from engine.settings import LiveSettings
from engine.standby.standby import Standby
from skep.process.clock import SystemClock
from skep.process.tasks import cancel

_GATEWAY_DIRECTORY = "gateway"


def create_networks_env(
    settings: LiveSettings,
    resources: AsyncExitStack,
    records: Records,
    events: EventBus,
    plugins: PluginCatalog,
    ruleset: HostRuleset,
) -> NetworksEnv:
    """Create the dependencies of network operations."""
    current = settings.current
    families = current.firewall_families
    links = KernelLinks(current.exec_root / "netns", filters_loopback=4 in families)
    resources.callback(links.close)
    table = current.firewall_table
    firewall = Nftables(table, families, ruleset) if families else NoFirewall(table)
    resources.callback(firewall.close)
    reservations = (
        host_ports.RootlessPorts(current.host_sockets_fd) if current.is_rootless else BoundPorts()
    )
    resources.callback(reservations.close)
    name_servers = DnsServers(structlog.get_logger(__name__))
    resources.callback(name_servers.close_all)
    networks = NetworksEnv(
        settings=settings,
        store=NetworkStore(records),
        links=links,
        firewall=firewall,
        reservations=reservations,
        events=events,
        name_servers=name_servers,
        flows=KernelFlows(),
    )
    networks.drivers.create_plugin_driver = lambda: _create_remote_driver(
        resources, networks, plugins, records
    )
    return networks


def create_standby(networks: NetworksEnv) -> Standby:
    """Create the standby, which takes over DNS and gateway monitoring while the daemon is down."""
    assert isinstance(networks.name_servers, DnsServers)
    directory = networks.settings.current.exec_root / _GATEWAY_DIRECTORY
    return Standby(networks, networks.name_servers, directory, SystemClock())


async def _create_remote_driver(
    resources: AsyncExitStack, networks: NetworksEnv, plugins: PluginCatalog, records: Records
) -> remote_driver.RemoteDriver:
    driver = remote_driver.RemoteDriver(networks, plugins, records, SystemClock())
    resources.push_async_callback(driver.close)
    return driver


def create_overlay_env(
    settings: LiveSettings, resources: AsyncExitStack, networks: NetworksEnv, ruleset: HostRuleset
) -> OverlayEnv:
    """Create the dependencies of overlay networks, and register all network drivers."""
    current = settings.current
    overlays = KernelOverlayNamespaces(current.exec_root / OVERLAY_DIRECTORY)
    resources.callback(overlays.close_socket)
    nft = SandboxNft({HOST_NETNS: ruleset})
    resources.callback(nft.close_all)
    health = HealthServers()
    resources.push_async_callback(health.set_counts, {})
    env = OverlayEnv(
        networks=networks,
        settings=networks.settings,
        store=networks.store,
        links=networks.links,
        firewall=networks.firewall,
        reservations=networks.reservations,
        name_servers=networks.name_servers,
        namespaces=overlays,
        nft=nft,
        flows=networks.flows,
        encryption=KernelEsp(f"{current.firewall_table}-esp", ruleset),
        state=OverlayState(),
        health=health,
    )
    env.state.create_gateway = lambda: _create_gateway(env)
    resources.push_async_callback(detach_gateway, env)
    resources.push_async_callback(cancel, asyncio.create_task(_probe_paths(env), name="paths"))
    env.state.saved_primaries = load_primaries(current.exec_root)
    primaries = asyncio.create_task(follow_primaries(env, SystemClock()), name="primaries")
    resources.push_async_callback(cancel, primaries)
    add_builtin_drivers(networks)
    networks.drivers.add("overlay", OverlayDriver(env))
    return env


async def _probe_paths(env: OverlayEnv) -> None:
    """Wait until the node has a peer, then probe the network paths to other nodes."""
    while not env.state.has_peers:
        env.state.changed.clear()
        await env.state.changed.wait()
    await prober.run_prober(env, SystemClock())


def _create_gateway(env: OverlayEnv) -> NodeGateway:
    clock, settings = SystemClock(), env.networks.settings.current
    access_log = AccessLogWriter(settings.gateway_log_directory, settings.gateway_log_size)
    directory = settings.exec_root / _GATEWAY_DIRECTORY
    haproxy = proxy.HaProxy(directory, clock, access_log, settings.monitor_cgroup)
    return gateway.Gateway(env, haproxy, clock)


def add_builtin_drivers(env: NetworksEnv) -> None:
    """Register the bridge, macvlan, ipvlan, host and null drivers."""
    env.drivers.add("bridge", BridgeDriver(env))
    env.drivers.add("macvlan", SubinterfaceDriver(env, "macvlan"))
    env.drivers.add("ipvlan", SubinterfaceDriver(env, "ipvlan"))
    env.drivers.add("host", NoEndpointDriver(HostNetworkChangeRefused))
    env.drivers.add("null", NoEndpointDriver(NoneNetworkConflict))
