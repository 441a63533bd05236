"""Wiring of a swarm node: create the node with its real adapters, and clean up after it leaves."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable
from functools import cache, partial
from random import SystemRandom

import structlog
from msgspec.structs import replace

from agent.access.replica import AccessReplica, AccessSync
from agent.adapters.ca_client import GrpcCaClient
from agent.adapters.certificate_files import DiskCertificates
from agent.adapters.dispatcher_client import GrpcDispatchers
from agent.adapters.engine_executor import EngineExecutor
from agent.adapters.engine_logs import EngineLogs
from agent.adapters.engine_overlay import EngineOverlay, ManagerAttachments
from agent.adapters.host_firewall import check_host_firewall
from agent.adapters.interfaces import list_interfaces
from agent.adapters.limited_sockets import LimitedSockets
from agent.adapters.overlay_journal import OverlayJournal
from agent.adapters.relay_client import GrpcRelays
from agent.adapters.task_database import TaskDatabase
from agent.adapters.task_tmpfs import TmpfsCredentialFiles, TmpfsTaskFiles
from agent.api_port.port import ApiPort
from agent.core.addresses import split_host_port
from agent.core.node_state import SavedNodeState
from agent.core.task_to_container import LABEL_PREFIX, TemplateNodeInfo
from agent.data.copy.core.rsync import SILENCE_TIMEOUT_S
from agent.data.copy.source import CopySource
from agent.data.copy.target import CopyTarget
from agent.data.env import DataEnv
from agent.data.handlers import build_handlers
from agent.data.inventory import list_volumes_with_writers
from agent.data.restic.hooks import recover_hooks
from agent.data.runner import StepRunner
from agent.health.disks import DiskSpaceMonitor
from agent.health.monitor import HealthMonitor
from agent.health.ports import check_port_conflicts
from agent.health.task_resources import TaskResourceMonitor
from agent.health.tasks import check_disconnected_tasks, check_paused_tasks, check_stopped_processes
from agent.images.cleanup.collector import ImageCollector
from agent.images.sharing import ImageSharing
from agent.images.tracker_client import TrackerClient
from agent.overlay.bridge_subnets import BridgeSubnets
from agent.overlay.gateway import check_gateway
from agent.overlay.mtu import MtuTracker
from agent.overlay.sync import OverlaySync
from agent.peers.client import PeerDialer
from agent.peers.server import PeerServer
from agent.plugins import controller as plugin_controller
from agent.ports.manager import LocalManagerClient, ManagerLauncher
from agent.ports.node_file import NodeFile
from agent.secrets.credentials import remove_credentials
from agent.startup.origin import follow_cluster_level
from agent.stats.kernel_counters import KernelCounters, list_task_processes
from agent.stats.sampler import UsageSampler
from agent.stats.traffic_sampler import TrafficSampler
from agent.swarm.certificates import NodeCertificates
from agent.swarm.events import follow_events
from agent.swarm.node import NodeEnv, SwarmNode
from agent.swarm.unlock import fetch_unlock_key
from agent.swarm.volume_reporter import VolumeReporter
from agent.tasks.worker import TaskWorker, WorkerEnv
from agent.tunnel.dialer import serve_tunnel
from agent.tunnel.server import TunnelServer
from agent.volume_wiring import create_volumes, unmount_volumes
from agent.volumes.node_volumes import NodeVolumes
from agent.wireguard.sync import WireGuardSync
from engine.containers.connect import disconnect
from engine.containers.env import ContainersEnv
from engine.containers.remove import remove
from engine.images.retention import stop_keeping
from engine.overlay.gateway import close_gateway, take_traffic
from engine.overlay.wireguard import set_wireguard
from engine.paths.report import probe_paths
from engine.ports.cluster import NoAttachments
from engine.wiring import Engine
from skep.api.errors import NotFound, SkepError
from skep.api.http.app import Api
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.networks import NetworkDisconnectRequest
from skep.api.types.nodes import NodeDescription
from skep.pki.channels import Credentials, open_session_channel, open_upload_channel
from skep.pki.manager_channel import open_local_session_channel
from skep.process.backoff import RandomSource
from skep.process.clock import Clock
from skep.transport.any_stub import AnyChannel

log = structlog.get_logger(__name__)


def new_node(
    state: SavedNodeState,
    *,
    file: NodeFile,
    launcher: ManagerLauncher,
    manager: LocalManagerClient,
    clock: Clock,
    describe: Callable[[], Awaitable[NodeDescription]],
    host_networks: Callable[[], Awaitable[HostNetworks]],
    engine: Engine,
    app: Api,
    access: AccessReplica,
    api_port: ApiPort,
    tracker: TrackerClient,
    collector: ImageCollector,
) -> SwarmNode:
    """Create a node without starting it. `app` serves the API over tunnels and task sockets."""
    random = SystemRandom().random
    certificates = NodeCertificates(
        DiskCertificates(file.directory),
        GrpcCaClient(),
        partial(fetch_unlock_key, manager),
        clock,
        random,
    )
    health = _create_health_monitor(engine, clock, random)
    health.add_problem_source("the API's TLS port", api_port.list_problems)
    # The callbacks below refer to `node`, which is created last.
    mtu = MtuTracker(
        engine.overlay,
        clock,
        list_interfaces,
        lambda: (node.data_path_address, node.state.local),  # the data path may be NATed
        engine.wireguard,
    )
    health.set_path_source(mtu.list_broken_paths, partial(probe_paths, engine.overlay))
    health.add_problem_source("the MTU", mtu.list_problems)
    health.get_link_mtu = lambda: mtu.measured_bytes
    overlays = OverlaySync(
        EngineOverlay(engine.overlay, list_interfaces),
        clock,
        lambda: certificates.node_id,
        lambda: node.data_path_address,
        OverlayJournal(engine.containers.settings.current.exec_root),
    )
    health.add_problem_source("the overlay networks", overlays.list_problems)
    engine.overlay.state.attachments = ManagerAttachments(overlays)
    wireguard = WireGuardSync(
        engine.wireguard,
        partial(set_wireguard, engine.overlay),
        clock,
        lambda: certificates.node_id,
    )
    health.add_problem_source("WireGuard's updates", wireguard.list_problems)
    settings = engine.containers.settings
    volumes = create_volumes(engine, clock)
    images = ImageSharing(
        engine.containers,
        tracker,
        certificates,
        split_host_port(state.listen, 0)[0],
        engine.overlay.state,
        clock,
    )
    images.server.on_listening = engine.wireguard.set_peer_port
    health.add_problem_source("the port for peers", images.server.list_problems)
    data = DataEnv(engine.containers)
    app.state.step_runner = _create_step_runner(data, images.server, certificates)
    executor = EngineExecutor(engine.containers, engine.overlay.state, images.puller, collector)
    health.add_problem_source("the networks' start", overlays.list_startup_problems)
    health.add_problem_source("the pulls", executor.pull_monitor.list_problems)
    disks = DiskSpaceMonitor(
        settings.current.data_root,
        settings.current.exec_root,
        lambda: node.status.is_manager,
        clock,
    )
    health.add_problem_source("the disks", disks.list_problems)
    task_resources = TaskResourceMonitor(engine.containers, settings.current.data_root)
    health.add_check("the tasks' volumes", task_resources.check)
    health.list_task_problems = task_resources.list_problems
    worker = _create_worker(
        engine, app, file, certificates, overlays, executor, volumes, clock, random
    )
    health.add_check(
        "the tasks' networks",
        partial(check_disconnected_tasks, worker.list_running_tasks, engine.containers.store.all),
    )

    counters = KernelCounters(lambda: list_task_processes(engine.containers.store.all()), clock)
    store = engine.containers.volumes.store
    engine.containers.store.on_mounting_change = store.changed.notify
    list_volumes = partial(list_volumes_with_writers, engine.containers)
    reporter = VolumeReporter(list_volumes, store.changed, clock, random)
    bridges = BridgeSubnets(engine.containers.networks)
    health.add_problem_source("the bridges' subnets", bridges.list_problems)
    node: SwarmNode = SwarmNode(
        NodeEnv(
            file=file,
            certificates=certificates,
            launcher=launcher,
            dispatchers=_create_dispatchers(lambda: node),
            relays=GrpcRelays(),
            clock=clock,
            random=random,
            describe=partial(_describe_with_volumes, describe, volumes),
            worker=worker,
            follow_events=partial(
                follow_events, manager, partial(engine.containers.events.publish, scope="swarm")
            ),
            serve_tunnel=partial(serve_tunnel, TunnelServer(app)),
            overlays=overlays,
            wireguard=wireguard,
            usage=UsageSampler(counters.read, clock, disks.get_data_space),
            traffic=TrafficSampler(partial(take_traffic, engine.overlay), clock),
            health=health,
            track_mtu=mtu.run,
            set_cluster_mtu=mtu.set_cluster_mtu,
            host_networks=host_networks,
            set_address_ranges=bridges.set_ranges,
            watch_disks=disks.run,
            recover_hooks=partial(recover_hooks, data),
            access=AccessSync(access),
            api_port=api_port,
            report_volumes=reporter.run,
            serve_images=images.run,
            collect_images=collector.run,
            report_images=images.run_session,
            set_trust_policy=engine.containers.trust.set_swarm_policy,
            set_compatibility_level=partial(follow_cluster_level, settings),
        ),
        state,
    )
    return node


def _create_dispatchers(get_node: Callable[[], SwarmNode]) -> GrpcDispatchers:
    def open_channel(
        open_remote: Callable[[str, Credentials], AnyChannel],
        address: str,
        credentials: Credentials,
    ) -> AnyChannel:
        # Reach the local manager without grpcio (17 MB), so that a sole manager never loads it.
        if get_node().is_own_manager(address):
            return open_local_session_channel(address, credentials)
        return open_remote(address, credentials)

    return GrpcDispatchers(
        partial(open_channel, open_session_channel), partial(open_channel, open_upload_channel)
    )


def _create_step_runner(
    env: DataEnv, server: PeerServer, certificates: NodeCertificates
) -> StepRunner:
    dialer = PeerDialer(lambda: certificates.credentials, SILENCE_TIMEOUT_S)
    return StepRunner(env, build_handlers(CopySource(env, server), CopyTarget(dialer)))


def _create_worker(
    engine: Engine,
    app: Api,
    file: NodeFile,
    certificates: NodeCertificates,
    overlays: OverlaySync,
    executor: EngineExecutor,
    volumes: NodeVolumes,
    clock: Clock,
    random: RandomSource,
) -> TaskWorker:
    settings = engine.containers.settings
    get_plugin_tasks = cache(lambda: plugin_controller.PluginTasks(engine.plugins.load_env))
    return TaskWorker(
        WorkerEnv(
            executor=executor,
            files=create_task_files(engine.containers),
            credential_files=_create_credential_files(engine.containers),
            sockets=LimitedSockets(settings.current.exec_root / "sockets", app),
            records=TaskDatabase(file.directory / "tasks.db"),
            logs=EngineLogs(engine.containers, app.state.kept_logs),
            clock=clock,
            random=random,
            node=lambda: _get_node_info(certificates.node_id),
            networks=overlays,
            get_compatibility_level=lambda: settings.compatibility_level,
            volumes=volumes,
            add_plugin_task=lambda task: get_plugin_tasks().add(task),
            get_allowed_privileges=lambda: settings.current.allow_service_privileges,
        )
    )


def _create_health_monitor(engine: Engine, clock: Clock, random: RandomSource) -> HealthMonitor:
    def list_pids() -> dict[str, int]:
        return {p.task_id: p.pid for p in list_task_processes(engine.containers.store.all())}

    health = HealthMonitor(clock, random)
    health.add_problem_source("the host's network", engine.keeper.list_problems)
    health.add_problem_source("the WireGuard interface", engine.wireguard.list_problems)
    health.add_check("the tasks' processes", partial(check_stopped_processes, list_pids))
    health.add_check("paused tasks", partial(check_paused_tasks, engine.containers))
    fetch_gateway_report = EngineOverlay(engine.overlay).gateway_report
    health.add_check("the gateway", partial(check_gateway, fetch_gateway_report, clock))
    health.add_check("the host's firewall", partial(check_host_firewall, engine.overlay.state))
    health.add_check("the published ports", partial(check_port_conflicts, engine.overlay))
    return health


async def _describe_with_volumes(
    describe: Callable[[], Awaitable[NodeDescription]], volumes: NodeVolumes
) -> NodeDescription:
    return replace(await describe(), CSIInfo=await volumes.describe())


async def remove_tasks(engine: Engine, node_id: str) -> None:
    """Remove the swarm's task containers, task files, networks, WireGuard and trust policy.

    Only the tasks of `node_id` are removed, or all tasks if it is "". Other containers are kept,
    but disconnected from swarm networks. Failures are only logged, so the node can still leave.
    """
    async with asyncio.TaskGroup() as group:
        for container in engine.containers.store.all():
            task_node_id = (container.config.Labels or {}).get(f"{LABEL_PREFIX}node.id")
            if task_node_id is not None and node_id in ("", task_node_id):
                operation = remove(engine.containers, container.id, force=True, volumes=True)
                group.create_task(_log_failure(operation, container=container.id))
    await unmount_volumes(engine)
    await _log_failure(stop_keeping(engine.containers.images))
    await engine.containers.trust.set_swarm_policy(b"")
    engine.overlay.state.attachments = NoAttachments()
    engine.containers.networks.store.avoided_subnets.clear()
    overlay = EngineOverlay(engine.overlay)
    await OverlayJournal(engine.containers.settings.current.exec_root).remove()
    await _log_failure(close_gateway(engine.overlay))
    await overlay.set_keys(())
    for network_id in overlay.network_ids():
        for sandbox in engine.overlay.networks.store.list_attached_sandboxes(network_id):
            request = NetworkDisconnectRequest(Container=sandbox.container_id, Force=True)
            await _log_failure(
                disconnect(engine.containers, network_id, request), container=sandbox.container_id
            )
        await _log_failure(overlay.drop(network_id), network=network_id)
    await _log_failure(set_wireguard(engine.overlay, None))
    await _log_failure(engine.wireguard.remove())
    files = create_task_files(engine.containers)
    for task_id in await files.list_task_ids():
        await _log_failure(files.remove(task_id), task=task_id)
    await _log_failure(remove_credentials(_create_credential_files(engine.containers)))


async def _log_failure(operation: Awaitable[object], **fields: str) -> None:
    try:
        await operation
    except NotFound:
        log.debug("swarm.gone_before", **fields)
    except SkepError as error:
        log.warning("swarm.not_removed", error=error.message, **fields)


def create_task_files(containers: ContainersEnv) -> TmpfsTaskFiles:
    """Return the store of the tasks' secrets and configs."""
    settings = containers.settings.current
    return TmpfsTaskFiles(settings.exec_root / "tasks", settings.id_maps)


def _create_credential_files(containers: ContainersEnv) -> TmpfsCredentialFiles:
    return TmpfsCredentialFiles(containers.settings.current.exec_root / "credentials")


def _get_node_info(node_id: str) -> TemplateNodeInfo:
    uname = os.uname()
    return TemplateNodeInfo(node_id, uname.nodename, "linux", uname.machine)
