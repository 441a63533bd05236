"""The hooks of the node's features, on the simulated engine.

A feature of `agent/features.py` runs unchanged, unless it needs the engine and has a row here.
"""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from agent.cluster_settings import feature as cluster_settings
from agent.data import feature as data
from agent.executor.core.task_to_container import TemplateNodeInfo
from agent.feature import NodeContext
from agent.features import FEATURES
from agent.health import feature as health
from agent.health.disks import DiskSpaceMonitor
from agent.health.monitor import HealthMonitor
from agent.hooks import Hooks
from agent.host.core.disk_space import DiskSpace
from agent.images import feature as images
from agent.inventory import feature as inventory
from agent.inventory.reporter import VolumeReporter
from agent.overlay import feature as overlay
from agent.overlay.journal import OverlayJournal
from agent.overlay.sync import OverlaySync
from agent.previews import feature as previews
from agent.replication.monitor import ReplicationEnv
from agent.secrets import feature as secrets
from agent.stats import feature as stats
from agent.tasks import feature as tasks
from agent.tasks.log_publisher import LogPublisher
from agent.tasks.worker import TaskWorker, WorkerEnv
from agent.tunnel import feature as tunnel
from agent.volumes import feature as volumes
from agent.wireguard import feature as wireguard
from agent.wireguard.sync import WireGuardSync
from skep.api.compatibility import CompatibilityLevel
from tests.fakes.counters import idle_sampler, idle_traffic_sampler
from tests.fakes.task_logs import FakeTaskLogs
from tests.fakes.task_sockets import FakeTaskSockets
from tests.sim.cluster.data_steps import DataNode, PreviewData
from tests.sim.cluster.disk import DiskState
from tests.sim.cluster.probes import SimulatedProbes

if TYPE_CHECKING:
    from tests.sim.cluster.machine import Machine


def create_hooks(context: NodeContext, machine: Machine) -> list[Hooks]:
    """Return the hooks of a new node, in the order of the real list."""
    return [
        _CREATORS[create](context, machine) if create in _CREATORS else create(context)
        for create in (feature.create for feature in FEATURES)
    ]


def _create_health(context: NodeContext, machine: Machine) -> Hooks:
    def read_space(_path: Path) -> DiskSpace:
        return DiskSpace(1 << 40, 0 if machine.disk.state is DiskState.FULL else 1 << 39, 0, 0)

    monitor = health.create_monitor(context)
    disks = DiskSpaceMonitor(machine.data_root, machine.exec_root, bool, context.clock, read_space)
    monitor.add_problem_source("the disks", disks.list_problems)
    return health.build_hooks(monitor, context.clock).with_loops({"disk space": disks.run})


def _create_cluster_settings(context: NodeContext, machine: Machine) -> Hooks:
    async def set_level(level: str) -> None:
        machine.level = CompatibilityLevel(level)

    return cluster_settings.build_hooks(
        lambda _policy: asyncio.sleep(0, result=True),
        set_level,
        context.node.writes,
    )


def _create_wireguard(context: NodeContext, machine: Machine) -> Hooks:
    device, node = machine.wireguard, context.node
    sync = WireGuardSync(device, device.set_traffic, context.clock, lambda: node.node_id)
    context.get(HealthMonitor).add_problem_source("WireGuard's updates", sync.list_problems)
    return wireguard.build_hooks(context.add(sync))


def _create_overlay(context: NodeContext, machine: Machine) -> Hooks:
    node, journal = context.node, OverlayJournal(machine.exec_root)
    sync = OverlaySync(
        machine.plane, context.clock, lambda: node.node_id, lambda: node.data_path_address, journal
    )
    monitor = context.get(HealthMonitor)
    monitor.set_path_source(machine.list_broken_paths)
    monitor.list_silent_nodes = lambda: [path.node_id for path in machine.list_broken_paths()]
    monitor.add_problem_source("the overlay networks", sync.list_problems)
    monitor.add_problem_source("the networks' start", sync.list_startup_problems)
    return overlay.build_hooks(context.add(sync), context.get(WireGuardSync), lambda _message: None)


def _create_inventory(context: NodeContext, machine: Machine) -> Hooks:
    engine = machine.engine
    return inventory.build_hooks(
        VolumeReporter(engine.list_volumes, engine.volumes_changed, context.clock)
    )


def _create_tasks(context: NodeContext, machine: Machine) -> Hooks:
    env = WorkerEnv(
        executor=machine.engine,
        probes=SimulatedProbes(machine.engine),
        replication=ReplicationEnv(partial(machine.groups.run_probe, machine), context.clock),
        run_script=partial(machine.groups.run_script, machine),
        files=machine.task_files,
        credential_files=machine.credential_files,
        sockets=FakeTaskSockets(),
        records=machine.task_records,
        logs=FakeTaskLogs(),
        clock=context.clock,
        random=context.random,
        node=lambda: TemplateNodeInfo(context.node.node_id, machine.name, "linux", "x86_64"),
        networks=context.get(OverlaySync),
        get_compatibility_level=lambda: machine.level,
        is_admitted=lambda: context.node.is_admitted,
    )
    worker = machine.task_worker = context.add(TaskWorker(env))
    context.add(worker.log_publisher)
    tasks.add_health_sources(
        context.get(HealthMonitor), worker, machine.engine.writers, lambda: machine.level
    )
    return tasks.build_hooks(worker)


def _create_tunnel(context: NodeContext, machine: Machine) -> Hooks:
    node, data_node = context.node, DataNode(machine)
    context.add(data_node.runner)

    async def serve(address: str) -> None:
        address, credentials = node.resolve_manager(address), node.get_credentials()
        await data_node.serve_tunnel(machine.network.open_session_channel(address, credentials))

    return tunnel.build_hooks(serve, context.get(LogPublisher))


def _create_previews(context: NodeContext, machine: Machine) -> Hooks:
    return previews.add_step(context, PreviewData(machine))


def _create_stats(context: NodeContext, _machine: Machine) -> Hooks:
    clock = context.clock
    return stats.build_hooks(idle_sampler(clock), idle_traffic_sampler(clock), clock)


def _leave_out(_context: NodeContext, _machine: Machine) -> Hooks:
    """Stand for a feature that needs the real engine's images, plugins or programs."""
    return Hooks()


_CREATORS = {
    module.FEATURE.create: create
    for module, create in (
        (health, _create_health),
        (secrets, _leave_out),
        (cluster_settings, _create_cluster_settings),
        (wireguard, _create_wireguard),
        (overlay, _create_overlay),
        (images, _leave_out),
        (volumes, _leave_out),
        (data, _leave_out),
        (inventory, _create_inventory),
        (tasks, _create_tasks),
        (tunnel, _create_tunnel),
        (previews, _create_previews),
        (stats, _create_stats),
    )
}
