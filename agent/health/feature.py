"""Register the health monitor, to which later features add their sources."""

from __future__ import annotations

from functools import partial
from typing import Final

from agent.feature import NodeContext, NodeFeature
from agent.health.conntrack import ConntrackMonitor
from agent.health.diagnosis import describe_stopped_manager
from agent.health.disks import DiskSpaceMonitor
from agent.health.libraries import LibraryMonitor
from agent.health.monitor import HealthMonitor
from agent.health.ports import check_port_conflicts
from agent.health.reporter import HealthReporter
from agent.health.task_resources import TaskResourceMonitor
from agent.health.tasks import check_paused_tasks
from agent.hooks import HeartbeatHooks, Hooks
from agent.host.firewall import check_host_firewall
from agent.link.messages import SessionMessage
from agent.swarm.env import SwarmMembership
from engine.containers.health import list_probe_problems
from protos.skep.v1.dispatcher_pb2 import HeartbeatRequest, HeartbeatResponse
from skep.process.clock import Clock


def build_hooks(health: HealthMonitor, clock: Clock) -> Hooks:
    """Return the hooks that run the checks, report the problems, and compare the clocks."""
    sent_ns = 0

    def fill_heartbeat(request: HeartbeatRequest) -> None:
        nonlocal sent_ns
        sent_ns = clock.now_ns()
        request.time_ms = sent_ns // 1_000_000
        request.repeats_health_reports = True

    def compare_clocks(response: HeartbeatResponse) -> None:
        health.clock_offset.record(sent_ns, clock.now_ns(), response.time_ms * 1_000_000)

    async def on_settings(message: SessionMessage) -> None:
        health.jitter_s = message.reconnect_window_s

    return Hooks(
        loops={"health checks": health.repeat_checks},
        session_loops=lambda link: {"health reports": HealthReporter(health, link).run},
        on_settings=on_settings,
        heartbeat=HeartbeatHooks("clock check", fill=fill_heartbeat, on_response=compare_clocks),
    )


def create_monitor(context: NodeContext) -> HealthMonitor:
    """Add the monitor, with the sources that need no engine."""
    health, node = context.add(HealthMonitor(context.clock)), context.node
    health.add_problem_source("the node", node.list_problems)
    health.add_problem_source(
        "the manager", lambda: describe_stopped_manager(node.status, node.remedy)
    )
    return health


def _create(context: NodeContext) -> Hooks:
    engine, node, containers = context.engine, context.node, context.engine.containers
    data_root, exec_root = (
        containers.settings.current.data_root,
        containers.settings.current.exec_root,
    )
    health = create_monitor(context)
    disks = context.add(
        DiskSpaceMonitor(data_root, exec_root, lambda: node.status.is_manager, context.clock)
    )
    membership = context.get(SwarmMembership)
    health.add_problem_source("the addresses", lambda: membership.address_problems)
    health.add_problem_source("the host's network", engine.keeper.list_problems)
    health.add_problem_source("the disks", disks.list_problems)
    health.add_problem_source("the health checks", partial(list_probe_problems, containers))
    health.add_check("paused tasks", partial(check_paused_tasks, containers))
    health.add_check("the host's firewall", partial(check_host_firewall, engine.overlay.state))
    health.add_check("the published ports", partial(check_port_conflicts, engine.overlay))
    health.add_check("the conntrack table", ConntrackMonitor().check)
    libraries = LibraryMonitor(lambda: containers.settings.compatibility_level)
    health.add_check("the system's libraries", libraries.check)
    task_resources = TaskResourceMonitor(containers, data_root)
    health.add_check("the tasks' volumes", task_resources.check)
    health.list_task_problems = task_resources.list_problems
    return build_hooks(health, context.clock).with_loops({"disk space": disks.run})


FEATURE: Final = NodeFeature(_create)
