"""The engine's wiring: choose the adapters, and connect the parts."""

from __future__ import annotations

import asyncio
import threading
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace

import structlog

from engine import plugin_wiring
from engine.adapters.database import open_records
from engine.adapters.lost_records import LossGuard
from engine.adapters.trash import Trash
from engine.builder.buildkit.server import BuildKitServer
from engine.builder.cache.restore import load_caches
from engine.builder.cache.restore import restore_cache as restore_builds
from engine.builder.env import BuildEnv
from engine.builder.snapshots.snapshotter import StepSnapshotter
from engine.builder.wiring import create_build_env
from engine.containers.cgroups import get_cgroup_driver
from engine.containers.env import ContainersEnv, LogKeeper
from engine.containers.in_use import create_image_ref_lister
from engine.containers.restore import restore as restore_containers
from engine.containers.restore import shutdown as shut_down_containers
from engine.containers.security import apparmor, selinux
from engine.containers.store import ContainerStore
from engine.containers.tracker import ContainerTracker
from engine.docker_files import setup as docker_files
from engine.events.bus import EventBus
from engine.images.adapters.blobs import FileBlobStore
from engine.images.env import ImagesEnv
from engine.images.release import release_unused_layers
from engine.images.release import restore as restore_images
from engine.images.store import ImageStore
from engine.images.transfers import Transfers, get_upload_limit
from engine.keeper.wiring import HostKeeper
from engine.logs.adapters.log_delivery import RemoteLogDelivery
from engine.logs.adapters.log_files import DiskLogFiles
from engine.logs.adapters.log_rotator import DiskLogRotator
from engine.network_wiring import create_networks_env, create_overlay_env, create_standby
from engine.networks.adapters.host_ruleset import HostRuleset
from engine.networks.env import NetworksEnv
from engine.networks.restore import shut_down as shut_down_networks
from engine.overlay.env import OverlayEnv
from engine.overlay.gateway import adopt_gateway
from engine.overlay.wireguard import restore_wireguard
from engine.plugins.catalog import PluginCatalog
from engine.ports.cluster import ClusterProvider, NoCluster
from engine.ports.records import Records
from engine.rootless import processes
from engine.routes import (
    build,
    buildkit,
    containers,
    containers_files,
    containers_io,
    containers_stats,
    gateway,
    system,
)
from engine.routes import exec as execs
from engine.routes import images as image_routes
from engine.routes import networks as network_routes
from engine.routes import plugins as plugin_routes
from engine.routes import volumes as volume_routes
from engine.runtime.adapters.bundles import BundleDirectories
from engine.runtime.adapters.chroot_archiver import ChrootArchiver
from engine.runtime.adapters.conmon import Conmon
from engine.runtime.adapters.container_files import DiskContainerFiles
from engine.runtime.adapters.host import LinuxHost, create_engine_id
from engine.runtime.adapters.kernel import LinuxKernel
from engine.runtime.adapters.processes import HostProcesses
from engine.runtime.adapters.rootfs import RootfsFiles
from engine.runtime.adapters.runc import Runc
from engine.runtime.adapters.stats_files import KernelStatsFiles
from engine.runtime.ports.host import HostInfo
from engine.settings import LiveSettings, container_root_ids
from engine.system.env import SystemEnv
from engine.trust.enforcer import TrustEnforcer
from engine.usages import count_objects, create_usage_providers
from engine.volumes.adapters.disk import LocalVolumeDisk
from engine.volumes.adapters.pinned_paths import BindMountPinner
from engine.volumes.env import VolumesEnv
from engine.volumes.recovery import adopt_directories
from engine.volumes.restore import restore as restore_volumes
from engine.volumes.restore import shut_down as shut_down_volumes
from engine.volumes.store import VolumeStore
from engine.wireguard.service import WireGuard
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.data_root import JSON_LOGS_DIRECTORY, JSON_LOGS_MARKER
from skep.api.http.app import Api
from skep.process import linux
from skep.process.clock import Clock, SystemClock
from skep.process.version import installed_version
from skep.registry.client import HttpRegistry
from skep.registry.core.manifest import OciPlatform

log = structlog.get_logger(__name__)

ROUTERS = (
    build.router,
    buildkit.router,
    containers.router,
    containers_files.router,
    containers_io.router,
    containers_stats.router,
    execs.router,
    gateway.router,
    image_routes.router,
    network_routes.router,
    plugin_routes.router,
    system.router,
    volume_routes.router,
)


@dataclass(frozen=True, slots=True)
class Engine:
    """A running engine. `start` creates it, `install` adds its routes, `stop` shuts it down."""

    containers: ContainersEnv
    overlay: OverlayEnv
    keeper: HostKeeper
    wireguard: WireGuard
    build: BuildEnv
    build_server: BuildKitServer
    system: SystemEnv
    records: Records
    resources: AsyncExitStack
    plugins: PluginCatalog

    def install(self, app: Api) -> None:
        """Serve the engine's routes on the application."""
        app.state.containers_env = self.containers
        app.state.images_env = self.containers.images
        app.state.volumes_env = self.containers.volumes
        app.state.build_env = self.build
        app.state.build_server = self.build_server
        app.state.plugins = self.plugins
        app.state.system_env = self.system
        for router in ROUTERS:
            app.include_router(router)

    async def stop(self) -> None:
        """Stop all background work; containers keep running if live-restore is on."""
        await self.resources.aclose()


async def renew_engine_id(engine: Engine) -> None:
    """Give a cloned engine an id of its own, from its next start on. Errors: Internal."""
    data_root = engine.containers.settings.current.data_root
    await asyncio.to_thread(create_engine_id, data_root / "engine-id")


async def start(
    settings: LiveSettings,
    cluster: ClusterProvider | None = None,
    log_keeper: LogKeeper | None = None,
    *,
    may_be_clone: bool = False,
) -> Engine:
    """Start the engine: recover on-disk and kernel state, and adopt running containers.

    `cluster` provides the node's swarm status for `/info` and `/_ping`. `log_keeper` also gets the
    logs of the containers whose removal a crash has interrupted. With `may_be_clone`, WireGuard
    starts without peers.

    Errors:  Internal if a directory, the records, the bridge or the firewall cannot be set up;
             all resources are released.
    """
    async with AsyncExitStack() as resources:
        guard = LossGuard(settings.current.data_root / "engine.db")
        engine = await _create_engine(
            settings, resources, cluster or NoCluster(), log_keeper, guard
        )
        env = engine.containers
        await load_caches(engine.build)  # first, so that the image GC keeps the cache's layers
        await restore_images(env.images)
        await env.trust.load()
        resources.push_async_callback(env.trust.close)
        await restore_builds(engine.build)
        resources.push_async_callback(engine.plugins.close)
        await engine.plugins.restore(
            settings.current.data_root,
            lambda: plugin_wiring.create_plugins_env(env, engine.plugins),
        )
        await restore_volumes(env.volumes)
        # Only a new database has no network.
        if guard.is_loss_accepted or not await engine.records.load("network"):
            await adopt_directories(env.volumes)
            await asyncio.to_thread(guard.withdraw_consent)
        resources.push_async_callback(shut_down_volumes, env.volumes)
        standby = create_standby(env.networks)
        resources.push_async_callback(standby.close)
        await standby.adopt()
        resources.push_async_callback(shut_down_networks, env.networks)
        resources.push_async_callback(engine.wireguard.close)
        resources.push_async_callback(engine.keeper.close)
        await engine.keeper.watch()
        await engine.wireguard.restore(holds_peers=may_be_clone)  # before any tunnel can send
        restore_wireguard(engine.overlay, engine.wireguard.config)
        resources.push_async_callback(shut_down_containers, env)
        await restore_containers(env)
        standby.start()
        await adopt_gateway(engine.overlay)
        engine.keeper.run()
        await engine.build.cgroups.sweep()
        # Interrupted build steps were holding on to these layers until now.
        await release_unused_layers(env.images)
        resources.push_async_callback(engine.build.running_steps.close)
        log.info(
            "engine.ready", containers=len(env.store.all()), images=len(env.images.store.all())
        )
        return replace(engine, resources=resources.pop_all())


async def _create_engine(
    settings: LiveSettings,
    resources: AsyncExitStack,
    cluster: ClusterProvider,
    log_keeper: LogKeeper | None,
    guard: LossGuard,
) -> Engine:
    current = settings.current
    for directory in (current.data_root, current.exec_root):
        directory.mkdir(mode=0o711, parents=True, exist_ok=True)
    records = await open_records(
        current.data_root / "engine.db",
        [current.data_root / "images", current.data_root / "layers"],
        guard=guard,
    )
    resources.push_async_callback(records.close)
    clock = SystemClock()
    events = EventBus(clock)
    host = LinuxHost(settings)
    store = ContainerStore(records)
    plugins = PluginCatalog(current.exec_root)
    ruleset = HostRuleset()
    resources.callback(ruleset.close)
    networks = create_networks_env(settings, resources, records, events, plugins, ruleset)
    overlay = create_overlay_env(settings, resources, networks, ruleset)
    images = _create_images_env(
        settings, resources, records, events, clock, store, await host.info()
    )
    volumes = _create_volumes_env(settings, resources, records, events, clock, plugins)
    containers_env = _create_containers_env(resources, records, store, images, volumes, networks)
    containers_env = replace(containers_env, log_keeper=log_keeper)
    had_json_logs = (current.data_root / JSON_LOGS_DIRECTORY / JSON_LOGS_MARKER).exists()
    if current.json_log_files or current.docker_paths or had_json_logs:
        await docker_files.set_up(containers_env, resources)
    events.find_scope = containers_env.scopes.find_stack_scope
    images.store.has_policy = lambda: containers_env.scopes.get_index() is not None
    build_env = create_build_env(containers_env, resources, records)
    system = SystemEnv(
        settings=settings,
        events=events,
        clock=clock,
        host=host,
        version=installed_version(),
        counts=lambda: count_objects(containers_env),
        usages=create_usage_providers(containers_env, build_env),
        cluster=cluster,
        list_plugins=plugins.list_names,
        cgroup_driver=get_cgroup_driver(containers_env),
        has_selinux=containers_env.selinux is not None,
        apparmor_warnings=containers_env.apparmor.list_warnings
        if containers_env.apparmor
        else None,
    )
    server = BuildKitServer(build_env)
    wireguard = WireGuard(settings, ruleset, networks.firewall, clock)
    keeper = HostKeeper(overlay, ruleset, wireguard, clock)
    return Engine(
        containers=containers_env,
        overlay=overlay,
        keeper=keeper,
        wireguard=wireguard,
        build=build_env,
        build_server=server,
        system=system,
        records=records,
        resources=resources,
        plugins=plugins,
    )


def _create_images_env(
    settings: LiveSettings,
    resources: AsyncExitStack,
    records: Records,
    events: EventBus,
    clock: Clock,
    containers: ContainerStore,
    host_info: HostInfo,
) -> ImagesEnv:
    current = settings.current
    snapshotter = StepSnapshotter(current.data_root, current.id_maps)
    resources.callback(snapshotter.close)
    registry = HttpRegistry(settings)
    resources.push_async_callback(registry.close)
    transfers = Transfers(settings)
    resources.push_async_callback(transfers.close)
    uploads = Transfers(settings, get_upload_limit)
    resources.push_async_callback(uploads.close)
    return ImagesEnv(
        settings=settings,
        store=ImageStore(records),
        blobs=FileBlobStore(current.data_root),
        snapshotter=snapshotter,
        events=events,
        clock=clock,
        container_image_refs=create_image_ref_lister(containers),
        registry=registry,
        transfers=transfers,
        uploads=uploads,
        platform=OciPlatform(os="linux", architecture=host_info.platform),
        access=UNRESTRICTED,
    )


def _create_volumes_env(
    settings: LiveSettings,
    resources: AsyncExitStack,
    records: Records,
    events: EventBus,
    clock: Clock,
    plugins: PluginCatalog,
) -> VolumesEnv:
    current = settings.current
    disk = LocalVolumeDisk(current.data_root / "volumes", container_root_ids(current))
    resources.push_async_callback(disk.close)
    pins = BindMountPinner(current.exec_root / "mounts", current.data_root)
    return VolumesEnv(VolumeStore(records), disk, events, clock, pins, plugins)


def _create_containers_env(
    resources: AsyncExitStack,
    records: Records,
    store: ContainerStore,
    images: ImagesEnv,
    volumes: VolumesEnv,
    networks: NetworksEnv,
) -> ContainersEnv:
    settings = images.settings
    current = settings.current
    owner = container_root_ids(current)
    rootfs = RootfsFiles(owner)
    rename_lock = threading.Lock()
    logs = DiskLogFiles(rename_lock)
    resources.callback(logs.close)
    rotator = DiskLogRotator(rename_lock)
    resources.callback(rotator.close)
    delivery = RemoteLogDelivery()
    resources.callback(delivery.close)
    trash = Trash(current.data_root / "trash")  # the snapshotter sweeps it at the start
    resources.callback(trash.close)
    kernel = LinuxKernel()
    wants_selinux = current.selinux_enabled and not current.is_rootless
    return ContainersEnv(
        settings=settings,
        store=store,
        tracker=ContainerTracker(),
        images=images,
        volumes=volumes,
        networks=networks,
        events=images.events,
        clock=images.clock,
        monitor=Conmon(settings),
        runtime=Runc(settings),
        rootfs=rootfs,
        bundles=BundleDirectories(settings),
        files=DiskContainerFiles(current.data_root, trash, owner=owner),
        kernel=kernel,
        apparmor=apparmor.AppArmor(images.clock) if kernel.features().has_apparmor else None,
        selinux=selinux.detect_selinux() if wants_selinux else None,
        logs=logs,
        log_rotator=rotator,
        log_delivery=delivery,
        plugins=volumes.plugins,
        processes=HostProcesses() if linux.HAS_CGROUPS else processes.NamespaceProcesses(),
        stats=KernelStatsFiles(),
        archiver=ChrootArchiver(rootfs),
        trust=TrustEnforcer(images.settings, images.clock, images.registry, records),
    )
