"""The eligible nodes for a placement, as a tree of `--placement-pref spread=` labels.

All services with the same placement share a tree. A `PreferenceLevel` represents one preference,
with a branch for each value of its label. The leaves are `NodePool`s: nodes that have the same
values for all preference labels, ordered by load.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from heapq import heapify, heappush

from manager.core.scheduler.constraint import get_node_label
from manager.core.scheduler.node_info import NodeInfo

_HEAPIFY_RATIO = 8

LabelPath = tuple[str, ...]
"""A node's values for the spread labels, which form its path through the tree."""


class NodePool:
    """A min-heap of nodes, ordered by load.

    Each entry is (number of active tasks, `NodeInfo.order`, node). The number may be stale.
    """

    __slots__ = ("_infos", "active", "heap")

    def __init__(self, infos: list[NodeInfo]) -> None:
        self._infos = infos
        self.refresh()

    def refresh(self) -> None:
        """Update all entries after tasks have ended."""
        self.heap = [(info.active, info.order, info) for info in self._infos]
        heapify(self.heap)
        self.active = sum(info.active for info in self._infos)

    def push_all(self, infos: Sequence[NodeInfo]) -> None:
        """Return popped nodes to the heap."""
        entries = [(info.active, info.order, info) for info in infos]
        # For many entries, rebuilding the heap is faster than pushing each entry.
        if len(entries) * _HEAPIFY_RATIO > len(self.heap):
            self.heap += entries
            heapify(self.heap)
        else:
            for entry in entries:
                heappush(self.heap, entry)

    @property
    def load(self) -> float:
        """The average number of active tasks per node."""
        return self.active / len(self._infos)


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
    """The tree of eligible nodes; `root` is None if no node is eligible."""

    def __init__(self, candidates: Iterable[NodeInfo], preferences: Sequence[str]) -> None:
        self._preferences = tuple(preferences)
        self._paths: dict[int, LabelPath] = {}
        self._pools: list[NodePool] = []
        self._node_orders: set[int] = set()
        groups: dict[LabelPath, list[NodeInfo]] = {}
        for info in candidates:
            self._node_orders.add(info.order)
            groups.setdefault(self.get_path(info), []).append(info)
        self.root = self._build_tree(groups, 0) if groups else None

    def get_path(self, info: NodeInfo) -> LabelPath:
        """Return the node's value for each spread label."""
        path = self._paths.get(info.order)
        if path is None:
            path = tuple(get_node_label(info.node, descriptor) for descriptor in self._preferences)
            self._paths[info.order] = path
        return path

    def __contains__(self, info: NodeInfo) -> bool:
        return info.order in self._node_orders

    def refresh(self) -> None:
        """Update all loads after tasks have ended."""
        for pool in self._pools:
            pool.refresh()

    def _build_tree(self, groups: dict[LabelPath, list[NodeInfo]], depth: int) -> Subtree:
        if depth == len(self._preferences):
            (infos,) = groups.values()
            self._pools.append(NodePool(infos))
            return self._pools[-1]
        subgroups: dict[str, dict[LabelPath, list[NodeInfo]]] = {}
        for path, infos in sorted(groups.items(), key=lambda item: item[0]):
            subgroups.setdefault(path[depth], {})[path] = infos
        return PreferenceLevel(
            {value: self._build_tree(subgroup, depth + 1) for value, subgroup in subgroups.items()}
        )
