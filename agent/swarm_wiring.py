"""Wire up swarm support in the daemon: operations, the manager proxy, and the swarm status."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from functools import partial
from random import SystemRandom

from msgspec import Struct
from starlette.requests import Request

from agent import node_wiring
from agent.access.replica import AccessReplica
from agent.api_port.port import ApiPort, ApiPortEnv
from agent.api_port.saved import FILE_NAME as API_PORT_FILE
from agent.data.cloned_volumes import retire_cloned_volumes
from agent.data.sizes import VolumeMeter
from agent.diagnostics import routes as diagnostics_routes
from agent.diagnostics.report import DiagnosticsEnv
from agent.feature import DaemonContext
from agent.features import FEATURES
from agent.health.disks import read_space
from agent.host.cached_interfaces import CachedInterfaces
from agent.host.core.addresses import HostInterfaces
from agent.host.firewall import find_blocking_chain
from agent.host.interfaces import (
    find_connected_source,
    find_source_address,
    list_addresses,
    list_interfaces,
    list_link_names,
)
from agent.images.cleanup.collector import ImageCollector
from agent.images.tracker_client import TrackerClient
from agent.kept_logs.keeper import TaskLogKeeper
from agent.kept_logs.operations import KeptLogsEnv
from agent.metrics.app import NodeMetricsApp
from agent.networks import routes as network_routes
from agent.networks.operations import NodeNetworksEnv
from agent.overlay.sync import OverlaySync
from agent.proxy.manager_proxy import ManagerProxy, ManagerProxyEnv
from agent.proxy.task_proxy import TaskProxy
from agent.routes import node as node_routes
from agent.routes import openapi as openapi_routes
from agent.startup.config import DaemonConfig
from agent.swarm import routes as swarm_routes
from agent.swarm.adapters import ca_client
from agent.swarm.adapters.boot_file import load_boot
from agent.swarm.adapters.manager_http import ManagerHttp
from agent.swarm.adapters.manager_process import SubprocessLauncher
from agent.swarm.adapters.node_file import SWARM_DIRECTORY, DiskNodeFile
from agent.swarm.core.address_change import list_former_addresses
from agent.swarm.core.description import build_node_description
from agent.swarm.core.node_state import SavedNodeState
from agent.swarm.core.swarm_status import is_control_available
from agent.swarm.env import SwarmEnv, SwarmMembership
from agent.swarm.info import SwarmView
from agent.swarm.node import SwarmNode
from agent.swarm.role_change import wait_for_role_change
from agent.volumes import cluster_volumes
from engine.images import distribution
from engine.ports.cluster import NoCluster
from engine.ports.records import Records
from engine.system.info import info
from engine.wiring import Engine, renew_engine_id
from skep.api.access.control import AccessControl
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import SkepError
from skep.api.http import auth_routes
from skep.api.http.app import Api
from skep.api.http.listeners import Listener, ListenerAccess, listen
from skep.api.http.server import ApiServer
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.distribution.cluster_images import ImageQuery, ReportedImage
from skep.api.types.networking.wireguard import WIREGUARD_BLOCK
from skep.api.types.nodes import NodeDescription
from skep.process.backoff import Backoff
from skep.process.clock import Clock, SystemClock
from skep.process.supervisor import LoopSupervisor
from skep.registry.credentials import parse_credentials

# Longer than the leader's, since all nodes of a cluster may retry the same call.
LOOP_BACKOFF = Backoff(initial_s=0.2, max_s=20.0)

ROUTERS = (
    auth_routes.router,
    diagnostics_routes.router,
    node_routes.router,
    network_routes.router,
    openapi_routes.router,
    swarm_routes.router,
    *(router for feature in FEATURES for router in feature.routers),
)


class SwarmWiring(Struct, frozen=True):
    """The swarm components that must be created before the engine."""

    config: DaemonConfig
    membership: SwarmMembership
    launcher: SubprocessLauncher
    manager: ManagerHttp
    access: AccessReplica
    tracker: TrackerClient
    api_port: ApiPort
    supervisor: LoopSupervisor
    interfaces: CachedInterfaces

    @property
    def view(self) -> SwarmView:
        """The engine's view of the swarm."""
        return SwarmView(self.membership, self.manager)

    async def load(self, records: Records) -> None:
        """Read the stored access policy and the TLS port's settings, before the API serves."""
        await self.access.load(records)
        await self.api_port.load()

    async def find_volumes(self, request: Request) -> cluster_volumes.ManagerVolumes | None:
        """Return a cluster volume client for a request, or None if this node is not a manager."""
        await self.membership.wait_for_status()
        if not is_control_available(self.membership.status):
            return None
        return cluster_volumes.ManagerVolumes(self.manager, request)

    async def stop(self, *, keep_tasks_running: bool) -> None:
        """Stop the node and its manager, but keep their files."""
        if self.membership.node is not None:
            await self.membership.node.pause(stops_tasks=not keep_tasks_running)
            await self.membership.node.stop()
        self.manager.close()
        self.interfaces.close()


def prepare(
    config: DaemonConfig, launcher: SubprocessLauncher, *, has_own_tls: bool
) -> SwarmWiring:
    """Create the swarm's components for a daemon that is not in a swarm yet."""
    api_port = ApiPort(
        ApiPortEnv(
            path=config.settings.data_root / API_PORT_FILE,
            has_own_tls=has_own_tls,
            clock=SystemClock(),
            random=SystemRandom().random,
            find_blocking_chain=find_blocking_chain,
        )
    )
    return SwarmWiring(
        config,
        SwarmMembership(),
        launcher,
        ManagerHttp(launcher.socket),
        AccessReplica(),
        TrackerClient(),
        api_port,
        LoopSupervisor(SystemClock(), SystemRandom().random, LOOP_BACKOFF),
        CachedInterfaces(),
    )


def install_networks(swarm: SwarmWiring, app: Api, engine: Engine) -> None:
    """Install the dependencies of the network routes on the application."""
    networks = engine.containers.networks

    async def drop_network(network_id: str) -> None:
        if swarm.membership.node is not None:
            await swarm.membership.node.components.get(OverlaySync).drop_removed_network(network_id)

    app.state.node_networks = NodeNetworksEnv(
        networks,
        engine.overlay,
        lambda: swarm.membership.status,
        swarm.membership.wait_for_status,
        swarm.manager,
        drop_network,
        list_interfaces,
        guard=UNRESTRICTED,
    )


def install(swarm: SwarmWiring, app: Api, engine: Engine, log_keeper: TaskLogKeeper) -> SwarmEnv:
    """Add the swarm's routes to the application; return the environment of their operations."""
    settings = swarm.config.settings
    file = DiskNodeFile(settings.data_root / SWARM_DIRECTORY)
    clock = SystemClock()

    host_networks = partial(_read_host_networks, swarm, engine)
    describe_node = partial(_describe_node, engine)
    app.state.image_collector = collector = ImageCollector(
        engine.containers.images,
        swarm.tracker.list_needs,
        partial(asyncio.to_thread, read_space, settings.data_root),
    )
    app.state.kept_logs = KeptLogsEnv(log_keeper, engine.containers.store.all)
    app.state.find_blocking_chain = find_blocking_chain
    app.state.check_wireguard_support = engine.wireguard.check_support
    app.state.volume_meter = VolumeMeter(engine.containers.volumes.disk.usage, clock)

    shared = swarm.membership, swarm.access, swarm.api_port, swarm.tracker, collector, log_keeper
    daemon = DaemonContext(engine, app, clock, SystemRandom().random, *shared, swarm.interfaces)

    async def new_node(state: SavedNodeState) -> SwarmNode:
        swarm.membership.address_problems = ()
        return node_wiring.new_node(
            state,
            daemon=daemon,
            file=file,
            launcher=swarm.launcher,
            manager=swarm.manager,
            supervisor=swarm.supervisor,
            describe=describe_node,
            host_networks=host_networks,
            membership=swarm.membership,
            boot=await asyncio.to_thread(load_boot, settings.exec_root, clock.now_s()),
        )

    env = SwarmEnv(
        membership=swarm.membership,
        file=file,
        manager=swarm.manager,
        clock=clock,
        host_interfaces=partial(_read_host_interfaces, swarm, engine),
        find_source_address=find_source_address,
        find_connected_source=find_connected_source,
        ask_source_address=ca_client.ask_source_address,
        list_addresses=swarm.interfaces.list_addresses,
        list_link_names=list_link_names,
        host_networks=host_networks,
        has_auto_unlock=swarm.config.auto_unlock is not None,
        delete_kept_logs=log_keeper.clear,
        describe=describe_node,
        new_node=new_node,
        remove_tasks=partial(node_wiring.remove_swarm_state, daemon),
        stop_serving=partial(node_wiring.stop_serving, daemon),
        disown_copies=partial(_disown_copies, engine),
        prestart_manager=swarm.launcher.prestart_manager,
    )
    app.state.swarm_env = env
    app.state.diagnostics = DiagnosticsEnv(
        config=swarm.config,
        system=engine.system,
        containers=engine.containers,
        list_problems=partial(node_routes.list_problems, env),
        list_differences=partial(network_routes.list_differences, app.state.node_networks),
    )
    app.state.api_port = swarm.api_port
    _install_routes(swarm, app, engine, clock)
    return env


def _install_routes(swarm: SwarmWiring, app: Api, engine: Engine, clock: Clock) -> None:
    async def find_local_image(query: ImageQuery) -> ReportedImage | None:
        await swarm.membership.wait_for_status()
        is_manager = is_control_available(swarm.membership.status)
        return await swarm.tracker.resolve(query) if is_manager else None

    async def find_digest(image: str, auth: str) -> str:
        inspection = await distribution.inspect_for_service(
            engine.containers.images, image, parse_credentials(auth), find_local_image
        )
        return inspection.descriptor.digest

    def get_node_id() -> str:
        return "" if swarm.membership.node is None else swarm.membership.node.node_id

    app.state.find_local_image = find_local_image
    app.state.find_cluster_volumes = swarm.find_volumes
    proxy_env = ManagerProxyEnv(
        lambda: swarm.membership.status,
        swarm.membership.wait_for_status,
        swarm.manager,
        find_digest,
        lambda: swarm.access.get_policy() is not None,
        partial(wait_for_role_change, swarm.membership, swarm.manager, clock),
    )
    for router in ROUTERS:
        app.include_router(router)
    app.add_forwarder(lambda inner: ManagerProxy(inner, proxy_env))
    app.add_forwarder(lambda inner: TaskProxy(inner, proxy_env, engine.containers, get_node_id))


async def _disown_copies(engine: Engine) -> None:
    await retire_cloned_volumes(engine.containers.volumes)
    await renew_engine_id(engine)


async def has_moved(config: DaemonConfig) -> bool:
    """Return whether the node has booted without its address, as a clone does."""
    settings = config.settings
    try:
        state = await DiskNodeFile(settings.data_root / SWARM_DIRECTORY).load()
        if state is None or not list_former_addresses(state, await list_addresses()):
            return False
    except SkepError:  # the node meets the same error when it resumes, and reports it
        return False
    boot = await asyncio.to_thread(load_boot, settings.exec_root, SystemClock().now_s())
    return state.boot_id not in {"", boot.id}


async def _read_host_interfaces(swarm: SwarmWiring, engine: Engine) -> HostInterfaces:
    networks = engine.containers.networks.store.all()
    subnets = [subnet.subnet for network in networks for subnet in network.subnets]
    interfaces = [
        interface
        for interface in await list_interfaces()
        if not any(address in WIREGUARD_BLOCK for address in interface.addresses)
    ]
    return HostInterfaces(interfaces, subnets, swarm.config.default_advertise)


async def _read_host_networks(swarm: SwarmWiring, engine: Engine) -> HostNetworks:
    networks = engine.containers.networks.store.all()
    bridges = (network for network in networks if network.driver == "bridge")
    subnets = [subnet.subnet for bridge in bridges for subnet in bridge.subnets]
    return await swarm.interfaces.read_host_networks(subnets)


async def _describe_node(engine: Engine) -> NodeDescription:
    system = replace(engine.system, cluster=NoCluster())
    privileges = system.settings.current.allow_service_privileges
    return build_node_description(
        await info(system),
        system.version,
        privileges,
        docker_paths=system.settings.current.docker_paths,
    )


def open_metrics_listeners(config: DaemonConfig) -> list[Listener]:
    """Return the sockets for the configured metrics addresses.

    They have no TLS, since metrics are not secret. Errors: CannotListen.
    """
    address = config.metrics_address
    return [] if address is None else listen([address], ListenerAccess(allow_plain_tcp=True))


def create_metrics_server(
    swarm: SwarmWiring, engine: Engine, listeners: list[Listener], access: AccessControl
) -> ApiServer:
    """Return the HTTP server for metrics."""
    data_root = swarm.config.settings.data_root
    app = NodeMetricsApp(data_root, engine.system.counts, swarm.membership, swarm.manager, access)
    return ApiServer(app, listeners, [])
