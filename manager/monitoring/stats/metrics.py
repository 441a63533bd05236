"""Prometheus metrics of the usage of nodes, services and tasks."""

from __future__ import annotations

from manager.monitoring.stats.core.exposition import Exposition
from manager.monitoring.stats.core.query import StatsQuery
from manager.monitoring.stats.core.render import StatsView
from manager.monitoring.stats.listing import scan_nodes, scan_services, scan_tasks


async def render_usage_metrics(view: StatsView) -> bytes:
    """Return the metrics in Prometheus' text format."""
    exposition, query = Exposition(), StatsQuery()
    async for node in scan_nodes(view, query):
        exposition.add_node(node, view.stats.nodes.get_totals(node.ID))
    async for service in scan_services(view, query):
        exposition.add_service(service)
    async for task in scan_tasks(view, query):
        exposition.add_task(task, view.stats.tasks.get_totals(task.ID))
    return exposition.render()
