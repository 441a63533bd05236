"""All filters together: find suitable nodes, or the reasons why there are none."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from manager.core.objects.node import Node
from manager.core.objects.task import Task
from manager.core.scheduler.filters import (
    ConstraintFilter,
    Filter,
    HostPortFilter,
    MaxReplicasFilter,
    PlatformFilter,
    PluginFilter,
    ReadyFilter,
    ResourceFilter,
    VersionFilter,
    VolumesFilter,
)
from manager.core.scheduler.node_info import NodeInfo
from manager.core.scheduler.requirements import Requirements, requirements_of

FILTERS: tuple[Callable[[Requirements], Filter], ...] = (
    ReadyFilter,
    VersionFilter,
    ResourceFilter,
    PluginFilter,
    ConstraintFilter,
    PlatformFilter,
    HostPortFilter,
    MaxReplicasFilter,
    VolumesFilter,
)
"""In the order of testing: a node counts under the first reason that excludes it."""


class FilterPipeline:
    """The filters that matter for tasks with the same needs."""

    def __init__(self, needs: Requirements) -> None:
        made = [make(needs) for make in FILTERS]
        self._filters = [each for each in made if each.is_asked]
        self._lasting = [each for each in self._filters if each.is_lasting]
        self._passing = [each for each in self._filters if not each.is_lasting]

    def lasting(self, infos: Iterable[NodeInfo]) -> list[NodeInfo]:
        """Return the nodes that no lasting reason excludes."""
        return [info for info in infos if all(each.fits(info) for each in self._lasting)]

    @property
    def has_limits(self) -> bool:
        """Return whether the service's tasks can fill up a node."""
        return bool(self._passing)

    def has_room(self, info: NodeInfo) -> bool:
        """Return whether a suitable node can take another task."""
        return all(each.fits(info) for each in self._passing)

    def fits(self, info: NodeInfo) -> bool:
        """Return whether a node suits a task now."""
        return all(each.fits(info) for each in self._filters)

    def explain(self, infos: Iterable[NodeInfo]) -> str:
        """Return why no node suits a task: `no suitable node (...)`, the main reason first."""
        counts = [0] * len(self._filters)
        for info in infos:
            for order, each in enumerate(self._filters):
                if not each.fits(info):
                    counts[order] += 1
                    break
        found = [(count, each) for count, each in zip(counts, self._filters, strict=True) if count]
        found.sort(key=lambda item: -item[0])
        reasons = "; ".join(each.explain(count) for count, each in found)
        return f"no suitable node ({reasons})" if reasons else "no suitable node"


def fits_any(task: Task, nodes: Mapping[str, Node]) -> bool:
    """Return whether no lasting reason excludes some node for a task."""
    pipeline = FilterPipeline(requirements_of(task))
    return any(pipeline.lasting([NodeInfo(node, 0)]) for node in nodes.values())
