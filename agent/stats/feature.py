"""Register the samples of usage and traffic that heartbeats carry."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final

from agent.feature import NodeContext, NodeFeature
from agent.health.disks import DiskSpaceMonitor
from agent.health.monitor import HealthMonitor
from agent.health.tasks import check_stopped_processes
from agent.hooks import HeartbeatHooks, Hooks
from agent.stats.kernel_counters import KernelCounters, TaskProcess, list_task_processes
from agent.stats.sampler import UsageSampler
from agent.stats.traffic_sampler import TrafficSampler
from engine.overlay.gateway import take_traffic
from protos.skep.v1.dispatcher_pb2 import HeartbeatRequest, HeartbeatResponse
from protos.traffic import to_wire as traffic_to_wire
from protos.usage import to_wire as usage_to_wire
from skep.process.clock import Clock


def build_hooks(usage: UsageSampler, traffic: TrafficSampler, clock: Clock) -> Hooks:
    """Return the hooks that take samples just before each heartbeat, and add them to it."""

    def schedule(delay_s: float) -> None:
        usage.schedule(delay_s)
        traffic.schedule(delay_s)

    def fill(request: HeartbeatRequest) -> None:
        if (report := usage_to_wire(usage.take_report())) is not None:
            request.usage.CopyFrom(report)
        request.traffic.extend(traffic_to_wire(traffic.buffer.list_reports(clock.now_s())))

    def on_response(response: HeartbeatResponse) -> None:
        traffic.buffer.confirm()
        traffic.buffer.task_period_s = response.task_traffic_period_ms / 1000
        usage.period_s = response.usage_period_ms / 1000

    return Hooks(
        loops={"traffic samples": traffic.run},
        session_loops=lambda _link: {"usage samples": usage.run},
        heartbeat=HeartbeatHooks("usage reports", schedule, fill, on_response),
    )


def _create(context: NodeContext) -> Hooks:
    engine, clock = context.engine, context.clock

    def list_processes() -> Sequence[TaskProcess]:
        return list_task_processes(engine.containers.store.all())

    def list_pids() -> dict[str, int]:
        return {process.task_id: process.pid for process in list_processes()}

    check_processes = partial(check_stopped_processes, list_pids)
    context.get(HealthMonitor).add_check("the tasks' processes", check_processes)
    get_disk = context.get(DiskSpaceMonitor).get_data_space
    usage = UsageSampler(KernelCounters(list_processes, clock).read, clock, get_disk)
    return build_hooks(usage, TrafficSampler(partial(take_traffic, engine.overlay), clock), clock)


FEATURE: Final = NodeFeature(_create)
