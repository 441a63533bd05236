"""Add the broken network paths of a node to its statistics."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.health.core.reports import HealthReports
from manager.state.core.query import View
from skep.api.path_remedies import describe_remedy
from skep.api.types.monitoring.cluster_stats import NodePath, NodeStats
from skep.api.types.monitoring.node_health import HealthReport

_MAX_PATHS: Final = 10


def with_broken_paths(view: View, health: HealthReports, stats: NodeStats) -> NodeStats:
    """Add the paths that the node reports, and then those that other nodes report to it."""
    outgoing = health.latest.get(stats.ID, HealthReport()).broken_paths
    reported = [*((stats.ID, path) for path in outgoing), *health.get_paths_to(stats.ID).items()]
    paths = [(source, path) for source, path in reported if path.node_id in view.nodes]
    rows = [
        NodePath(
            From=node.display_name,
            To=view.nodes.require(path.node_id).display_name,
            Fault=path.fault.value,
            Remedy=describe_remedy(path),
        )
        for source, path in paths[:_MAX_PATHS]
        if (node := view.nodes.get(source)) is not None
    ]
    return replace(stats, BrokenPaths=rows, BrokenPathCount=len(paths))
