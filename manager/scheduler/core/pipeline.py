"""The filter pipeline: find the eligible nodes for a task, or explain why there are none."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping

from manager.scheduler.core.filters import (
    ConstraintFilter,
    Filter,
    HostPortFilter,
    MaxReplicasFilter,
    PlatformFilter,
    PluginFilter,
    PreviewFilter,
    PrivilegeFilter,
    ReadyFilter,
    ResourceFilter,
    ScopeFilter,
    VersionFilter,
    VolumesFilter,
    WireGuardFilter,
)
from manager.scheduler.core.node_info import NodeInfo
from manager.scheduler.core.requirements import Requirements, build_requirements
from manager.state.objects.node import Node
from manager.state.objects.task import Task

FILTERS: tuple[Callable[[Requirements], Filter], ...] = (
    ReadyFilter,
    ScopeFilter,
    VersionFilter,
    ResourceFilter,
    PluginFilter,
    ConstraintFilter,
    PrivilegeFilter,
    PlatformFilter,
    HostPortFilter,
    MaxReplicasFilter,
    VolumesFilter,
    WireGuardFilter,
    PreviewFilter,
)
"""The filters in evaluation order. A node's exclusion is attributed to the first that fails."""


class FilterPipeline:
    """The filters that are enabled for a set of task requirements."""

    def __init__(self, requirements: Requirements, *extra: Filter) -> None:
        filters = [*(filter_class(requirements) for filter_class in FILTERS), *extra]
        self._filters = [node_filter for node_filter in filters if node_filter.is_enabled]
        self._static = [node_filter for node_filter in self._filters if node_filter.is_static]
        self._dynamic = [node_filter for node_filter in self._filters if not node_filter.is_static]

    def filter_static(self, infos: Iterable[NodeInfo]) -> list[NodeInfo]:
        """Return the nodes that pass the static filters, which ignore the tasks on a node."""
        return [
            info for info in infos if all(node_filter.fits(info) for node_filter in self._static)
        ]

    @property
    def has_dynamic_filters(self) -> bool:
        """Return whether any filter depends on the tasks that a node already has."""
        return bool(self._dynamic)

    def has_capacity(self, info: NodeInfo) -> bool:
        """Return whether a suitable node can take another task."""
        return all(node_filter.fits(info) for node_filter in self._dynamic)

    def fits(self, info: NodeInfo) -> bool:
        """Return whether a node passes all filters."""
        return all(node_filter.fits(info) for node_filter in self._filters)

    def explain(self, infos: Iterable[NodeInfo]) -> str:
        """Return the message `no suitable node (...)`, with the most common reason first."""
        counts = Counter(dict.fromkeys(self._filters, 0))  # ties keep the order of the filters
        for info in infos:
            for node_filter in self._filters:
                if not node_filter.fits(info):
                    counts[node_filter] += 1
                    break
        reasons = "; ".join(f.explain(count) for f, count in counts.most_common() if count)
        return f"no suitable node ({reasons})" if reasons else "no suitable node"


def fits_any(task: Task, nodes: Mapping[str, Node]) -> bool:
    """Return whether any node passes the static filters for a task."""
    pipeline = FilterPipeline(build_requirements(task))
    return any(pipeline.filter_static([NodeInfo(node, 0)]) for node in nodes.values())
