"""List the resource usage of nodes, services and tasks, for the API and for Prometheus."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Iterator
from itertools import islice
from operator import itemgetter

from msgspec.structs import replace

from manager.monitoring.stats.core.exposition import Exposition
from manager.monitoring.stats.core.graphs import Graphs, render_history_start
from manager.monitoring.stats.core.query import StatsQuery
from manager.monitoring.stats.core.render import (
    StatsView,
    render_node,
    render_service,
    render_task,
    render_task_history,
)
from manager.monitoring.stats.core.sums import TaskSum, sample_running_tasks
from manager.monitoring.stats.core.traffic import RecentTraffic, has_http_port
from manager.state.core.query import View
from manager.state.core.table_types import ID_BUCKET_CHARACTERS
from manager.state.core.tables import NODES
from manager.state.listing import NameFilters
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.task_state import is_terminal
from manager.state.refs import resolve, resolve_service
from skep.api.filters import Filters
from skep.api.types.monitoring.cluster_stats import (
    NodeStats,
    ServiceStats,
    StatsPage,
    StatsT,
    TaskStats,
)
from skep.process.time_slice import TimeSlice, iter_batches

_HISTORY_BATCH_SIZE = 2
_TASKS_PER_BATCH = 250
# A larger service has no metrics of requests by task, which would be a dozen series for each.
_MAX_TASKS_WITH_REQUESTS = 100


async def scan_nodes(view: StatsView, query: StatsQuery) -> AsyncIterator[NodeStats]:
    """Yield the statistics of the nodes that match. Errors: InvalidFilter."""
    name_filters = NameFilters(query.filters)
    async for nodes in iter_batches(view.cluster.nodes):
        time_slice = TimeSlice()
        for node in nodes:
            if name_filters.matches(node.id, node.description.Hostname, node.spec.Labels):
                yield render_node(
                    view, node, await _sum_running_tasks(view, time_slice, node=node.id)
                )


async def scan_services(view: StatsView, query: StatsQuery) -> AsyncIterator[ServiceStats]:
    """Yield the statistics of the services that match.

    Errors:  InvalidFilter, NoSuchService, AmbiguousRef.
    """
    name_filters = NameFilters(query.filters, ("service", "stack"))
    async for services in iter_batches(_select_services(view.cluster, query.filters)):
        time_slice = TimeSlice()
        for service in services:
            if name_filters.matches(service.id, service.spec.Name, service.spec.Labels):
                yield render_service(
                    service, await _sum_running_tasks(view, time_slice, service=service.id)
                )


async def scan_tasks(view: StatsView, query: StatsQuery) -> AsyncIterator[TaskStats]:
    """Yield the statistics of matching tasks that are running or ended in the history window.

    Errors:  InvalidFilter, NoSuchService, NoSuchNode, AmbiguousRef.
    """
    name_filters = NameFilters(query.filters, ("node", "service", "stack"))
    since_s = view.now_s - query.history_s
    async for batch in iter_batches(_select_tasks(view.cluster, query.filters)):
        tasks = [
            task for task in batch if name_filters.matches(task.id, task.name, task.service_labels)
        ]
        for task, sample in sample_running_tasks(view.stats, tasks, view.now_s):
            yield render_task(view, task, sample)
        for task in tasks if query.history_s else ():
            if is_terminal(task.status.State) and view.stats.tasks.get_latest(task.id, since_s):
                yield render_task(view, task, None)


async def build_page(
    view: StatsView, query: StatsQuery, items: AsyncIterator[StatsT], *, has_day: bool = True
) -> StatsPage[StatsT]:
    """Sort the items, and return the requested page, with its traffic and history.

    has_day:  the items' history outlives the leader's term.
    """
    traffic = RecentTraffic(view)
    if query.is_sorted_by_traffic:
        items = (traffic.add_to(item) async for item in items)
    keyed = [(query.get_sort_key(item), item) async for item in items]
    keyed.sort(key=itemgetter(0))
    page = query.select_page([item for _, item in keyed])
    if not query.is_sorted_by_traffic:
        page = [traffic.add_to(item) async for batch in iter_batches(page) for item in batch]
    if query.history_s:
        graphs = Graphs(view, query.history_s)
        page = [
            _add_history(view, query, graphs, item)
            async for batch in iter_batches(page, _HISTORY_BATCH_SIZE)
            for item in batch
        ]
    since = render_history_start(view) if has_day else view.to_api_time(view.stats.started_s)
    return StatsPage(Items=page, Total=len(keyed), CollectedSince=since)


def _add_history(view: StatsView, query: StatsQuery, graphs: Graphs, item: StatsT) -> StatsT:
    if isinstance(item, NodeStats):
        return replace(item, History=graphs.render_usage("nodes", item.ID))
    if isinstance(item, ServiceStats):
        service = view.cluster.services.require(item.ID)
        return replace(
            item,
            History=graphs.render_usage("services", item.ID),
            TrafficHistory=None if item.Traffic is None else graphs.render_traffic(service),
        )
    return replace(item, History=render_task_history(view, item.ID, query.history_s))


async def _sum_running_tasks(view: StatsView, time_slice: TimeSlice, **keys: str) -> TaskSum:
    """Sum the usage and resources of the running tasks selected by `keys` (see `Rows.by`)."""
    rows, total = view.cluster.tasks, TaskSum()
    tasks = map(rows.require, rows.list_ids(**keys))
    while task_batch := list(islice(tasks, _TASKS_PER_BATCH)):
        for task, sample in sample_running_tasks(view.stats, task_batch, view.now_s):
            total.add(task, sample)
        await time_slice.yield_if_over()
    return total


async def render_usage_metrics(view: StatsView) -> bytes:
    """Return the metrics in Prometheus' text format."""
    exposition, query = Exposition(), StatsQuery()
    async for node in scan_nodes(view, query):
        exposition.add_node(node, view.stats.nodes.get_totals(node.ID))
    traffic, detailed_ids, time_slice = view.stats.traffic, set(), TimeSlice()
    async for service in scan_services(view, query):
        exposition.add_service(service)
        if has_http_port(view.cluster, service.ID):
            revisions = traffic.get_revision_totals(service.ID)
            exposition.add_service_requests(
                service, traffic.get_service_total(service.ID), revisions
            )
            if service.Tasks <= _MAX_TASKS_WITH_REQUESTS:
                detailed_ids.add(service.ID)
            await time_slice.yield_if_over()
    async for task in scan_tasks(view, query):
        exposition.add_task(task, view.stats.tasks.get_totals(task.ID))
        if task.ServiceID in detailed_ids:
            exposition.add_task_requests(task, traffic.get_task_total(task.ID))
            await time_slice.yield_if_over()
    return exposition.render()


def _select_services(cluster: View, filters: Filters) -> Iterator[Service]:
    """Yield the services that match the `service` and `stack` filters."""
    requested = [resolve_service(cluster.services, ref) for ref in filters.get("service", ())]
    services: Iterable[Service] = {service.id: service for service in requested}.values()
    stacks = filters.get("stack", ())
    for service in services or cluster.services:
        is_in_stacks = not stacks or get_owner(service) in stacks
        if is_in_stacks and not service.is_removed:
            yield service


def _select_tasks(cluster: View, filters: Filters) -> Iterator[Task]:
    """Yield the tasks that match the `node`, `service` and `stack` filters; prefilter by `id`."""
    node_ids = {resolve(NODES, cluster.nodes, ref).id for ref in filters.get("node", ())}
    services = _select_services(cluster, filters)
    prefixes = filters.get("id", ())
    if prefixes and all(len(prefix) > ID_BUCKET_CHARACTERS for prefix in prefixes):
        allowed = {service.id for service in services}
        tasks = {task.id: task for p in set(prefixes) for task in cluster.tasks.find_by_prefix(p)}
        for task in tasks.values():
            if task.service_id in allowed and (not node_ids or task.node_id in node_ids):
                yield task
        return
    if not node_ids:
        for service in services:
            yield from cluster.tasks.by(service=service.id)
        return
    service_ids = {service.id for service in services}
    for node_id in node_ids:
        yield from (
            task for task in cluster.tasks.by(node=node_id) if task.service_id in service_ids
        )
