"""Compute the cluster's node, task and resource totals."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from msgspec import Struct

from manager.monitoring.env import MonitoringEnv
from manager.monitoring.summaries.core.certificates import list_earliest_expiries
from manager.reporting.stats_store import StatsStore
from manager.state.core.query import View
from manager.state.core.tables import NODES
from manager.state.objects.secret import Secret
from manager.state.queries.node_status import is_up
from manager.tasks.index_cache import TaskIndexCache
from skep.api.types.cluster_stats import ResourceAmount
from skep.api.types.nodes import NodeAvailability
from skep.api.types.summaries import ClusterSummary


class _ReadyNodes(Struct, frozen=True):
    ids: list[str]
    unavailable_count: int
    capacity: ResourceAmount


async def summarize_cluster(
    env: MonitoringEnv, cache: TaskIndexCache, secrets: Iterable[Secret], now_s: float
) -> ClusterSummary:
    """Return the totals. `secrets` are the secrets visible to the user; `now_s` is monotonic."""
    async with cache.open(env.store) as (view, index):
        services = [service for service in view.services.scan() if not service.is_removed]
        running, desired = index.sum_tasks(services)
        groups = [index.get(service.id) for service in services]
        reservation = ResourceAmount(
            sum(tasks.reserved_nano_cpus for tasks in groups),
            sum(tasks.reserved_memory_bytes for tasks in groups),
        )
    memo = view.get_memo(NODES, "")
    ready = memo["ready"] = memo.get("ready") or _sum_ready_nodes(view)
    return ClusterSummary(
        Nodes=len(view.nodes),
        ReadyNodes=len(ready.ids),
        UnavailableNodes=ready.unavailable_count,
        Services=len(services),
        RunningTasks=running,
        DesiredTasks=desired,
        Capacity=ready.capacity,
        Reservation=reservation,
        Usage=_sum_usage(env.stats(), ready.ids, now_s),
        Certificates=await asyncio.to_thread(list_earliest_expiries, view, secrets),
    )


def _sum_ready_nodes(view: View) -> _ReadyNodes:
    nodes = [node for node in view.nodes.scan() if is_up(node)]
    return _ReadyNodes(
        ids=[node.id for node in nodes],
        unavailable_count=sum(node.spec.Availability != NodeAvailability.ACTIVE for node in nodes),
        capacity=ResourceAmount(
            sum(node.description.Resources.NanoCPUs for node in nodes),
            sum(node.description.Resources.MemoryBytes for node in nodes),
        ),
    )


def _sum_usage(stats: StatsStore | None, ids: list[str], now_s: float) -> ResourceAmount | None:
    usage = None if stats is None else stats.nodes.sum_latest(ids, now_s - stats.max_age_s)
    if usage is None:
        return None
    return ResourceAmount(round(usage.cpu_cores * 1e9), round(usage.memory_bytes))
