"""Spread a service's tasks evenly over the values of labels, then over nodes.

At each preference level, a task goes to the branch with the fewest tasks of the service; ties go to
the less loaded branch. Nodes are ordered by recent failures, then by tasks of the service, then by
total load. One choice takes O(depth * log(width)). A task's preferred node only breaks ties, ahead
of total load, so preferring a node never makes the spread less even.

Heap keys only increase while tasks are placed, so the heaps are updated lazily: a stale entry at
the top is reinserted with its current key.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from heapq import heapify, heappop, heappush, heapreplace

from msgspec import Struct

from manager.scheduler.core.filters import Filter
from manager.scheduler.core.node_info import NodeInfo
from manager.scheduler.core.node_tree import EligibleNodeTree, LabelPath, NodePool, Subtree
from manager.scheduler.core.pipeline import FilterPipeline
from manager.scheduler.core.requirements import Requirements

_Candidates = Sequence[tuple[NodeInfo, LabelPath]]
"""The preferred nodes that have free capacity, best first, with their remaining label paths."""


class ServiceLoad(Struct, frozen=True):
    """One service's task and failure counts per node; a node without an entry has 0.

    tasks:           the active tasks, which count for spreading even if the node is full.
    being_replaced:  the active tasks that are about to be replaced, and so do not count.
    failures:        the recent failures.
    """

    tasks: Mapping[NodeInfo, int]
    being_replaced: Mapping[NodeInfo, int]
    failures: Mapping[NodeInfo, int]


class DecisionTree:
    """Chooses nodes for tasks that have the same requirements.

    It pops nodes from the pools of a shared node tree. Call `close` to push them back.
    """

    def __init__(
        self,
        requirements: Requirements,
        node_tree: EligibleNodeTree,
        load: ServiceLoad,
        *extra: Filter,
    ) -> None:
        self._service_id = requirements.service_id
        self._pipeline = FilterPipeline(requirements, *extra)
        self._load = load
        self._node_tree = node_tree
        self._leaves: list[_Leaf] = []
        counts = {**dict.fromkeys(load.failures, 0), **load.tasks}
        for info, count in load.being_replaced.items():
            if info in load.tasks:
                counts[info] -= count
        self._groups = node_tree.group_by_path(counts)
        self._totals: dict[LabelPath, int] = {}
        for path, group in self._groups.items():
            total = sum(group.values())
            for depth in range(len(path) + 1):
                self._totals[path[:depth]] = self._totals.get(path[:depth], 0) + total
        root = node_tree.root
        self._root = None if root is None else self._build(root, ())

    def pick_node(self, preferred: Sequence[NodeInfo] = ()) -> NodeInfo | None:
        """Return the best node with free capacity, None if all are full.

        The caller must assign a task immediately.
        """
        if self._root is None:
            return None
        if not preferred:
            return self._root.pick_node()
        fitting = filter(self._pipeline.fits, preferred)
        return self._root.pick_preferred(
            [(info, self._node_tree.get_path(info)) for info in fitting]
        )

    def close(self) -> None:
        """Push the popped nodes back onto the node tree's pools."""
        for leaf in self._leaves:
            leaf.close()

    def _build(self, subtree: Subtree, path: LabelPath) -> _Branch | _Leaf:
        if isinstance(subtree, NodePool):
            counts = self._groups.get(path, {})
            leaf = _Leaf(self._service_id, self._pipeline, subtree, counts, self._load)
            self._leaves.append(leaf)
            return leaf
        children = {
            value: self._build(child, (*path, value)) for value, child in subtree.branches.items()
        }
        return _Branch(self._totals.get(path, 0), subtree.load, children)


class _Branch:
    """One spread preference. The next task goes to the child with the fewest tasks."""

    __slots__ = ("_children", "_heap", "load", "tasks")

    def __init__(self, tasks: int, load: float, children: Mapping[str, _Branch | _Leaf]) -> None:
        self._children = children
        self.tasks = tasks
        self.load = load
        self._heap = [
            (child.tasks, child.load, order, child) for order, child in enumerate(children.values())
        ]
        heapify(self._heap)

    def pick_node(self) -> NodeInfo | None:
        return self.pick_preferred(())

    def pick_preferred(self, preferred: _Candidates) -> NodeInfo | None:
        heap = self._heap
        while heap:
            tasks, _, order, child = heap[0]
            if tasks != child.tasks:
                heapreplace(heap, (child.tasks, child.load, order, child))
            elif info := self._pick_tied(preferred, tasks) or child.pick_node():
                self.tasks += 1
                return info
            else:
                heappop(heap)
        return None

    def _pick_tied(self, preferred: _Candidates, fewest_tasks: int) -> NodeInfo | None:
        """Pick from the first child that has a preferred node and is tied for the fewest tasks."""
        for _, (value, *_) in preferred:
            if (child := self._children[value]).tasks == fewest_tasks:
                subtree_preferred = [
                    (info, path[1:]) for info, path in preferred if path[0] == value
                ]
                return child.pick_preferred(subtree_preferred)
        return None


class _Leaf:
    """The nodes of one pool.

    Nodes on which the service has no tasks and no failures are chosen first, in order of load.
    The other nodes are in `_heap`, as (failures, service tasks, all tasks, order, node).
    """

    def __init__(
        self,
        service_id: str,
        pipeline: FilterPipeline,
        pool: NodePool,
        counts: Mapping[NodeInfo, int],
        load: ServiceLoad,
    ) -> None:
        self.tasks = sum(counts.values())
        self._service_id = service_id
        self._pipeline = pipeline
        self._has_dynamic_filters = pipeline.has_dynamic_filters
        self._active, self._size = pool.active, len(pool.loads)
        self._counts = counts
        self._failures = load.failures
        self._being_replaced = {
            info: count for info, count in load.being_replaced.items() if info in load.tasks
        }
        self._popped: set[NodeInfo] = set()
        # If at most half of the nodes run the service, use the shared pool and skip those nodes.
        # Otherwise it is cheaper to build a private pool of the remaining nodes.
        uses_shared_pool = 2 * len(counts) <= self._size
        self._pool = pool if uses_shared_pool else NodePool(pool.loads.keys() - counts.keys())
        self._heap = [
            (load.failures.get(info, 0), count, info.active, info.order, info)
            for info, count in counts.items()
            if info in pool.loads
        ]
        heapify(self._heap)

    @property
    def load(self) -> float:
        return self._active / self._size

    def pick_node(self) -> NodeInfo | None:
        info = self._pick_unused_node() or self._pick_service_node()
        if info is not None:
            self.tasks += 1
            self._active += 1
        return info

    def pick_preferred(self, preferred: _Candidates) -> NodeInfo | None:
        # Choose the first preferred node with the fewest failures, then the fewest tasks.
        info = min((info for info, _ in preferred), key=self._get_rank, default=None)
        if info is None:
            return self.pick_node()
        if self._get_rank(info) > (0, 0):
            best = self._pick_unused_node() or self._pick_service_node()
            if best is not None and self._get_rank(best) < self._get_rank(info):
                info = best
        elif info not in self._counts:
            self._popped.add(info)
            heappush(self._heap, (0, 1, info.active + 1, info.order, info))
        self.tasks += 1
        self._active += 1
        return info

    def _get_rank(self, info: NodeInfo) -> tuple[int, int]:
        tasks = info.by_service.get(self._service_id, 0) - self._being_replaced.get(info, 0)
        return self._failures.get(info, 0), tasks

    def close(self) -> None:
        for info in self._popped:
            self._pool.push(info)

    def _pick_unused_node(self) -> NodeInfo | None:
        while (info := self._pool.pop()) is not None:
            is_unused = info not in self._popped and info not in self._counts
            self._popped.add(info)
            if is_unused and (not self._has_dynamic_filters or self._pipeline.has_capacity(info)):
                heappush(self._heap, (0, 1, info.active + 1, info.order, info))
                return info
        return None

    def _pick_service_node(self) -> NodeInfo | None:
        heap, service_id = self._heap, self._service_id
        while heap:
            failures, tasks, active, order, info = heap[0]
            current = info.by_service.get(service_id, 0) - self._being_replaced.get(info, 0)
            if current != tasks or info.active != active:
                heapreplace(heap, (failures, current, info.active, order, info))
            elif self._has_dynamic_filters and not self._pipeline.has_capacity(info):
                heappop(heap)
            else:
                return info
        return None
