"""Compute the cluster's node, task and resource totals, and its next certificate expiries."""

from __future__ import annotations

import asyncio
import heapq
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Final, TypeAlias

from msgspec import Struct

from manager.gateway.core.status import get_served_certificates
from manager.monitoring.env import MonitoringEnv
from manager.reporting.stats_store import StatsStore
from manager.secrets.core.expiry import find_earliest_validity, get_expiry
from manager.secrets.core.usage import iter_certificate_uses
from manager.state.core.query import View
from manager.state.core.tables import NODES
from manager.state.objects.secret import Secret
from manager.state.queries.node_status import is_up
from manager.state.queries.secret_versions import is_older_version
from manager.tasks.index_cache import TaskIndexCache
from skep.api.types.monitoring.cluster_stats import ResourceAmount
from skep.api.types.monitoring.summaries import CertificateExpiry, ClusterSummary
from skep.api.types.nodes import NodeAvailability
from skep.process.times import to_api_time

_MAX_EXPIRIES: Final = 5
_Expiry: TypeAlias = tuple[int, str, str]
"""A certificate's expiry time in nanoseconds, its kind and its name."""
_find_validity: Final = lru_cache(maxsize=16_384)(find_earliest_validity)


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
        running, desired = index.count_tasks_without_surplus(services)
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
        Certificates=await asyncio.to_thread(_list_earliest_expiries, view, secrets),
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


def _list_earliest_expiries(view: View, secrets: Iterable[Secret]) -> list[CertificateExpiry]:
    """Return the certificates that expire first; `secrets` are the user's visible secrets."""
    return [
        CertificateExpiry(Kind=kind, Name=name, ExpiresAt=to_api_time(end_ns))
        for end_ns, kind, name in heapq.nsmallest(_MAX_EXPIRIES, _iter_expiries(view, secrets))
    ]


def _iter_expiries(view: View, secrets: Iterable[Secret]) -> Iterator[_Expiry]:
    for cluster in view.clusters:
        if validity := _find_validity(cluster.root.certificate.encode()):
            yield validity[1], "root", "swarm-ca"
    memo = view.get_memo(NODES, "")
    if "first_expiry" not in memo:
        memo["first_expiry"] = heapq.nsmallest(1, _iter_node_expiries(view))
    yield from memo["first_expiry"]
    for host, served in get_served_certificates(view).items():
        yield served.bundle.not_after_ns, "gateway", host
    served_ids = {id_ for id_, _ in iter_certificate_uses(view)}
    for secret in secrets:
        if secret.is_internal or is_older_version(secret) or secret.id in served_ids:
            continue
        if (expiry := get_expiry(secret)) and expiry.is_certificate:
            yield expiry.end_ns, "secret", secret.spec.Name


def _iter_node_expiries(view: View) -> Iterator[_Expiry]:
    for node in view.nodes.scan():
        if validity := _find_validity(node.certificate.certificate):
            yield validity[1], "node", node.display_name
