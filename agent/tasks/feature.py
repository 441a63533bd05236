"""Register the worker, which runs the node's tasks."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from functools import cache, partial
from typing import Final

import structlog

from agent.databases.scripts import run_script
from agent.executor.core.task_to_container import LABEL_PREFIX, TemplateNodeInfo
from agent.feature import DaemonContext, NodeContext, NodeFeature, log_failure
from agent.health.monitor import HealthMonitor
from agent.health.tasks import check_disconnected_tasks
from agent.hooks import HeartbeatHooks, Hooks
from agent.images.cleanup.collector import ImageCollector
from agent.images.pull import PeerPuller
from agent.link.link import Link
from agent.overlay.sync import OverlaySync
from agent.readiness.probes import EngineProbes
from agent.replication.monitor import ReplicationEnv
from agent.replication.probes import run_probe
from agent.secrets.task_tmpfs import TmpfsCredentialFiles, TmpfsTaskFiles
from agent.tasks import plugin_controller
from agent.tasks.core.stray_writers import list_stray_writers
from agent.tasks.engine_executor import EngineExecutor
from agent.tasks.engine_logs import EngineLogs
from agent.tasks.limited_sockets import LimitedSockets
from agent.tasks.task_database import TaskDatabase
from agent.tasks.worker import TaskWorker, WorkerEnv
from agent.volumes.node_volumes import NodeVolumes
from engine.containers.env import ContainersEnv
from engine.containers.remove import remove
from protos import calls
from protos.skep.v1.dispatcher_pb2 import SwitchOverRequest
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import SkepError
from skep.api.labels.replication import has_role_probe
from skep.api.types.monitoring.node_health import NodeProblem
from skep.api.writer_index import WriterIndex

log = structlog.get_logger(__name__)


def build_hooks(worker: TaskWorker) -> Hooks:
    """Return the hooks that apply assignments, run tasks and report their statuses."""
    return Hooks(
        vital_loop=worker.run,
        vital_session_loop=worker.follow_assignments,
        loops=worker.list_loops(),
        session_loops=worker.list_session_loops,
        heartbeat=HeartbeatHooks("lag reports", fill=worker.fill_heartbeat),
        get_error=lambda: worker.error_message,
        before_shutdown=partial(_switch_over, worker),
    )


async def _switch_over(worker: TaskWorker, link: Link) -> None:
    """Ask the leader to move the primaries of replication groups to other nodes."""
    if any(has_role_probe(running.task.ServiceLabels) for running in worker.list_running_tasks()):
        try:
            await link.call(calls.SWITCH_OVER, SwitchOverRequest())
        except SkepError as error:
            log.warning("switchover.not_confirmed", error=error.message)


def add_health_sources(
    health: HealthMonitor,
    worker: TaskWorker,
    writers: WriterIndex,
    get_level: Callable[[], CompatibilityLevel],
) -> None:
    """Include the worker's tasks and disks, and stray writers, in the node's health reports."""

    async def check_writers() -> list[NodeProblem]:
        return list_stray_writers(writers, worker.list_ended_container_ids(), get_level())

    health.add_check("the volumes' writers", check_writers)
    health.add_pending_source("the tasks", worker.has_unreported_tasks)
    health.add_pending_source("the disks", worker.disk_monitor.is_overdue)
    health.add_problem_source("the disks' writes", worker.disk_monitor.list_problems)


def _create(context: NodeContext) -> Hooks:
    engine, containers = context.engine, context.engine.containers
    settings = containers.settings
    data_root = settings.current.data_root
    executor = EngineExecutor(
        containers, engine.overlay.state, context.get(PeerPuller), context.get(ImageCollector)
    )
    get_plugin_tasks = cache(lambda: plugin_controller.PluginTasks(engine.plugins.load_env))
    worker = TaskWorker(
        WorkerEnv(
            executor=executor,
            probes=EngineProbes(containers),
            replication=ReplicationEnv(
                partial(run_probe, containers), context.clock, engine.overlay.state.local_roles
            ),
            run_script=partial(run_script, containers),
            files=create_task_files(containers),
            credential_files=context.get(TmpfsCredentialFiles),
            sockets=LimitedSockets(settings.current.exec_root / "sockets", context.app),
            records=TaskDatabase(
                context.node.directory / "tasks.db", (data_root, data_root / "volumes")
            ),
            logs=EngineLogs(containers, context.app.state.kept_logs),
            clock=context.clock,
            random=context.random,
            node=lambda: _get_node_info(context.node.node_id),
            networks=context.get(OverlaySync),
            get_compatibility_level=lambda: settings.compatibility_level,
            is_admitted=lambda: context.node.is_admitted,
            volumes=context.get(NodeVolumes),
            add_plugin_task=lambda task: get_plugin_tasks().add(task),
            get_allowed_privileges=lambda: settings.current.allow_service_privileges,
        )
    )
    context.add(worker)
    context.add(worker.log_publisher)
    health = context.get(HealthMonitor)
    add_health_sources(
        health, worker, containers.store.writers, lambda: settings.compatibility_level
    )
    health.add_problem_source("the pulls", executor.pull_monitor.list_problems)
    check_networks = partial(
        check_disconnected_tasks, worker.list_running_tasks, containers.store.all
    )
    health.add_check("the tasks' networks", check_networks)
    return build_hooks(worker)


async def _leave(context: DaemonContext, node_id: str) -> None:
    """Remove the containers and files of a node's tasks, or of all tasks if `node_id` is ""."""
    containers = context.engine.containers
    async with asyncio.TaskGroup() as group:
        for container in containers.store.all():
            task_node_id = (container.config.Labels or {}).get(f"{LABEL_PREFIX}node.id")
            if task_node_id is not None and node_id in ("", task_node_id):
                removal = remove(containers, container.id, force=True, volumes=True)
                group.create_task(log_failure(removal, container=container.id))
    files = create_task_files(containers)
    for task_id in await files.list_task_ids():
        await log_failure(files.remove(task_id), task=task_id)


def create_task_files(containers: ContainersEnv) -> TmpfsTaskFiles:
    """Return the store of the tasks' secrets and configs."""
    settings = containers.settings.current
    return TmpfsTaskFiles(settings.exec_root / "tasks", settings.id_maps)


def _get_node_info(node_id: str) -> TemplateNodeInfo:
    uname = os.uname()
    return TemplateNodeInfo(node_id, uname.nodename, "linux", uname.machine)


FEATURE: Final = NodeFeature(_create, _leave)
