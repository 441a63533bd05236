"""Render the statistics of nodes, services and tasks as API types."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from manager.monitoring.stats.core.sums import TaskSum
from manager.reporting.stats_series import SeriesTable, TimedSample
from manager.reporting.stats_store import ReportProblem, StatsStore
from manager.state.core.query import View
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.task_state import is_terminal
from manager.tasks.core.index_entry import get_resources
from skep.api.types.monitoring.cluster_stats import (
    NodeStats,
    ResourceAmount,
    ResourceUsage,
    ServiceStats,
    TaskStats,
    UsageHistory,
)
from skep.api.types.monitoring.usage import Usage
from skep.api.types.nodes import NodeState, has_engine
from skep.process.times import SECOND_NS, to_api_time

_PROBLEMS = {
    ReportProblem.UNSUPPORTED: "the node sends no statistics: upgrade it to 0.3.0",
    ReportProblem.MALFORMED: "the node's last report was malformed",
}


@dataclass(frozen=True, slots=True)
class StatsView:
    """The samples and the cluster's objects at the time of a query.

    `now_s` is monotonic, and `now_ns` is the same time since the epoch.
    """

    stats: StatsStore
    cluster: View
    now_s: float
    now_ns: int

    def to_api_time(self, time_s: float) -> str:
        """Convert a monotonic time to an API timestamp, rounded to whole seconds."""
        return to_api_time(round(self.now_ns / SECOND_NS + time_s - self.now_s) * SECOND_NS)


def render_node(view: StatsView, node: Node, tasks: TaskSum) -> NodeStats:
    """Return a node's statistics."""
    sample, resources = view.stats.get_node(node.id, view.now_s), node.description.Resources
    return NodeStats(
        ID=node.id,
        Name=node.display_name,
        Usage=None if sample is None else _render_usage(sample.usage),
        Reason=_explain_missing(view, node, view.stats.nodes, node.id) if sample is None else "",
        Reservation=tasks.reservation,
        Capacity=ResourceAmount(resources.NanoCPUs, resources.MemoryBytes),
        Tasks=tasks.task_count,
        Disk=None if sample is None else view.stats.disks.get(node.id),
    )


def render_service(service: Service, tasks: TaskSum) -> ServiceStats:
    """Return a service's statistics."""
    usage, missing = tasks.usage, tasks.task_count - tasks.sample_count
    return ServiceStats(
        ID=service.id,
        Name=service.spec.Name,
        Usage=None if usage is None else _render_usage(usage),
        Reason=f"no data for {missing} of {tasks.task_count} tasks" if missing else "",
        Reservation=tasks.reservation,
        Limit=tasks.limit,
        Stack=get_owner(service),
        Tasks=tasks.task_count,
        SampledTasks=tasks.sample_count,
    )


def render_task(view: StatsView, task: Task, sample: TimedSample | None) -> TaskStats:
    """Return a task's statistics."""
    node = view.cluster.nodes.get(task.node_id)
    reservation, limit = get_resources(task)
    if sample is not None:
        reason = ""
    elif node is None or is_terminal(task.status.State):
        reason = "the task has ended"
    else:
        reason = _explain_missing(view, node, view.stats.tasks, task.id)
    return TaskStats(
        ID=task.id,
        Name=task.slot_name,
        Usage=None if sample is None else _render_usage(sample.usage),
        Reason=reason,
        Reservation=reservation,
        Limit=limit,
        Service=task.service_name,
        ServiceID=task.service_id,
        Stack=get_owner(view.cluster.services.get(task.service_id)),
        Slot=task.api_slot,
        Node="" if node is None else node.description.Hostname,
        NodeID=task.node_id,
    )


def render_task_history(view: StatsView, task_id: str, duration_s: float) -> UsageHistory:
    """Return a task's history of the last `duration_s` seconds, and of at most an hour."""
    table = view.stats.tasks
    start_s, points = table.get_history(task_id, view.now_s - duration_s, view.now_s)
    return render_usage_history(view.to_api_time(start_s), table.step_s, points)


def render_usage_history(start: str, step_s: int, points: Sequence[Usage | None]) -> UsageHistory:
    """Return the history with these points."""
    usages = [None if point is None else _render_usage(point) for point in points]
    return UsageHistory(
        Start=start,
        StepSeconds=step_s,
        NanoCPUs=[None if usage is None else usage.NanoCPUs for usage in usages],
        MemoryBytes=[None if usage is None else usage.MemoryBytes for usage in usages],
        ReceiveBytesPerSecond=[
            None if usage is None else usage.ReceiveBytesPerSecond for usage in usages
        ],
        TransmitBytesPerSecond=[
            None if usage is None else usage.TransmitBytesPerSecond for usage in usages
        ],
    )


def _render_usage(usage: Usage) -> ResourceUsage:
    return ResourceUsage(
        # Round, since samples have only seven significant digits.
        NanoCPUs=round(usage.cpu_cores * 1e6) * 1000,
        MemoryBytes=round(usage.memory_bytes),
        ReceiveBytesPerSecond=round(usage.receive_bytes_per_s),
        TransmitBytesPerSecond=round(usage.transmit_bytes_per_s),
    )


def _explain_missing(view: StatsView, node: Node, table: SeriesTable, object_id: str) -> str:
    """Return why a node, or a task on it, has no current sample."""
    if node.status.State == NodeState.DOWN:
        return "the node is down"
    if not has_engine(node.description):
        return "the node has no engine"
    if (problem := view.stats.problems.get(node.id)) is not None:
        return _PROBLEMS[problem]
    if (last := table.get_latest(object_id)) is not None:
        return f"no sample for {view.now_s - last.time_s:.0f} s"
    return "no sample yet"
