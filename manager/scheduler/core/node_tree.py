"""The eligible nodes for a placement, as a tree of `--placement-pref spread=` labels.

All services with the same placement share a tree. A `PreferenceLevel` represents one preference,
with a branch for each value of its label. The leaves are `NodePool`s: nodes that have the same
values for all preference labels, ordered by load.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from heapq import heapify, heappop, heappush

from manager.scheduler.core.constraint import get_node_label
from manager.scheduler.core.node_info import NodeInfo
from manager.scheduler.core.pipeline import FilterPipeline
from manager.scheduler.core.requirements import Requirements
from manager.state.objects.node import Node

LabelPath = tuple[str, ...]
"""A node's values for the spread labels, which form its path through the tree."""


class NodePool:
    """Nodes ordered by load, which is their number of active tasks; ties go to the older node."""

    __slots__ = ("_heap", "active", "loads")

    def __init__(self, infos: Iterable[NodeInfo] = ()) -> None:
        self.loads = {info: info.active for info in infos}
        self.active = sum(self.loads.values())
        self._rebuild_heap()

    @property
    def load(self) -> float:
        """The average number of active tasks per node."""
        return self.active / len(self.loads)

    def push(self, info: NodeInfo) -> None:
        """Add a node, put back a popped node, or record a node's new load."""
        self.active += info.active - self.loads.get(info, 0)
        self.loads[info] = info.active
        heappush(self._heap, (info.active, info.order, info))
        if len(self._heap) > 2 * len(self.loads):
            self._rebuild_heap()

    def pop(self) -> NodeInfo | None:
        """Pop the least loaded node from the heap. A node may be returned more than once."""
        while self._heap:
            load, _, info = heappop(self._heap)
            if self.loads.get(info) == load:  # skip stale heap entries
                return info
        return None

    def remove(self, info: NodeInfo) -> None:
        """Remove a node."""
        self.active -= self.loads.pop(info)

    def _rebuild_heap(self) -> None:
        self._heap = [(load, info.order, info) for info, load in self.loads.items()]
        heapify(self._heap)


class PreferenceLevel:
    """One spread preference, with a branch for each value of its label, sorted by value."""

    __slots__ = ("branches",)

    def __init__(self, branches: dict[str, Subtree]) -> None:
        self.branches = branches

    @property
    def load(self) -> float:
        """The average load of the branches."""
        return sum(branch.load for branch in self.branches.values()) / len(self.branches)


Subtree = NodePool | PreferenceLevel


class EligibleNodeTree:
    """The nodes that pass the static filters of these requirements. It starts empty."""

    def __init__(self, requirements: Requirements) -> None:
        self._pipeline = FilterPipeline(requirements)
        self._preferences = requirements.preferences
        # Each node object as the filters last saw it, and its path. Includes ineligible nodes.
        self._nodes: dict[NodeInfo, Node] = {}
        self._paths: dict[NodeInfo, LabelPath] = {}
        self._pools: dict[LabelPath, NodePool] = {}
        self._root: Subtree | None = None

    @property
    def root(self) -> Subtree | None:
        """The tree; None if no node is eligible."""
        if self._root is None and self._pools:
            self._root = self._build_tree(sorted(self._pools), 0)
        return self._root

    def update(self, info: NodeInfo) -> None:
        """Add a node, or update its attributes or load."""
        pool = self._pools.get(self._paths.get(info, ()))
        load = None if pool is None else pool.loads.get(info)
        if self._nodes.get(info) is not info.node:
            if load is not None:
                self._remove(info)
            self._add(info)
        elif pool is not None and load is not None and load != info.active:
            pool.push(info)

    def get_path(self, info: NodeInfo) -> LabelPath:
        """Return a node's values for the spread labels."""
        return self._paths.get(info, ())

    def group_by_path(
        self, counts: Mapping[NodeInfo, int]
    ) -> Mapping[LabelPath, Mapping[NodeInfo, int]]:
        """Group per-node task counts by label path."""
        if not self._preferences:
            return {(): counts}
        groups: dict[LabelPath, dict[NodeInfo, int]] = {}
        for info, count in counts.items():
            groups.setdefault(self._paths[info], {})[info] = count
        return groups

    def _add(self, info: NodeInfo) -> None:
        self._nodes[info] = info.node
        path = tuple(get_node_label(info.node, descriptor) for descriptor in self._preferences)
        if path:
            self._paths[info] = path
        if self._pipeline.filter_static((info,)):
            if path not in self._pools:
                self._pools[path], self._root = NodePool(), None
            self._pools[path].push(info)

    def _remove(self, info: NodeInfo) -> None:
        path = self._paths.get(info, ())
        self._pools[path].remove(info)
        if not self._pools[path].loads:
            del self._pools[path]
            self._root = None

    def _build_tree(self, paths: list[LabelPath], depth: int) -> Subtree:
        if depth == len(self._preferences):
            return self._pools[paths[0]]
        groups: dict[str, list[LabelPath]] = {}
        for path in paths:
            groups.setdefault(path[depth], []).append(path)
        return PreferenceLevel(
            {value: self._build_tree(group, depth + 1) for value, group in groups.items()}
        )
