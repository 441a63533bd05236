"""Spread a service's tasks evenly over the values of labels, then over nodes.

At each preference level, a task goes to the branch with the fewest tasks of the service; ties go to
the less loaded branch. Nodes are ordered by recent failures, then by tasks of the service, then by
total load. One choice takes O(depth * log(width)).

Heap keys only increase while tasks are placed, so the heaps are updated lazily: a stale entry at
the top is reinserted with its current key.
"""

from __future__ import annotations

from collections.abc import Iterable
from heapq import heapify, heappop, heappush, heapreplace

from msgspec import Struct

from manager.core.scheduler.layout import EligibleNodeTree, LabelPath, NodePool, Subtree
from manager.core.scheduler.node_info import NodeInfo
from manager.core.scheduler.pipeline import FilterPipeline
from manager.core.scheduler.requirements import Requirements


class NodeServiceStats(Struct, frozen=True):
    """One service's task and failure counts on a node.

    `tasks` counts for spreading even if the node is full. It excludes the `leaving` tasks, which
    are about to be replaced.
    """

    info: NodeInfo
    tasks: int
    failures: int
    leaving: int = 0


class DecisionTree:
    """Chooses nodes for tasks that have the same requirements.

    It pops nodes from the heaps of a shared node tree. Call `close` to push them back.
    """

    def __init__(
        self,
        requirements: Requirements,
        node_tree: EligibleNodeTree,
        service_nodes: Iterable[NodeServiceStats],
    ) -> None:
        self._requirements = requirements
        self._pipeline = FilterPipeline(requirements)
        self._leaves: list[_Leaf] = []
        self._counts: dict[LabelPath, int] = {}
        self._service_nodes: dict[LabelPath, list[NodeServiceStats]] = {}
        for entry in service_nodes:
            path = node_tree.get_path(entry.info)
            if entry.info in node_tree:
                self._service_nodes.setdefault(path, []).append(entry)
            for depth in range(len(path) + 1):
                prefix = path[:depth]
                self._counts[prefix] = self._counts.get(prefix, 0) + entry.tasks
        self._root = self._build(node_tree.root, ()) if node_tree.root is not None else None

    def pick_node(self) -> NodeInfo | None:
        """Return the best node with free capacity, None if all are full.

        The caller must assign a task immediately.
        """
        return self._root.pick_node() if self._root is not None else None

    def close(self) -> None:
        """Push the popped nodes back onto the node tree's heaps."""
        for leaf in self._leaves:
            leaf.close()

    def _build(self, subtree: Subtree, path: LabelPath) -> _Branch | _Leaf:
        tasks = self._counts.get(path, 0)
        if isinstance(subtree, NodePool):
            leaf = _Leaf(
                self._requirements.service_id,
                self._pipeline,
                subtree,
                tasks,
                self._service_nodes.get(path, []),
            )
            self._leaves.append(leaf)
            return leaf
        children = [self._build(child, (*path, value)) for value, child in subtree.branches.items()]
        return _Branch(tasks, subtree.load, children)


class _Branch:
    """One spread preference. The next task goes to the child with the fewest tasks."""

    __slots__ = ("_heap", "load", "tasks")

    def __init__(self, tasks: int, load: float, children: list[_Branch | _Leaf]) -> None:
        self.tasks = tasks
        self.load = load
        self._heap = [
            (child.tasks, child.load, order, child) for order, child in enumerate(children)
        ]
        heapify(self._heap)

    def pick_node(self) -> NodeInfo | None:
        heap = self._heap
        while heap:
            _, _, order, child = heap[0]
            info = child.pick_node()
            if info is not None:
                heapreplace(heap, (child.tasks, child.load, order, child))
                self.tasks += 1
                return info
            heappop(heap)
        return None


class _Leaf:
    """The nodes of one pool.

    Nodes that have neither tasks nor failures of the service are chosen first, in order of load.
    The other nodes are in `_heap`, as (failures, service tasks, all tasks, order, node).
    """

    __slots__ = (
        "_has_dynamic_filters",
        "_heap",
        "_leaving",
        "_pipeline",
        "_pool",
        "_popped",
        "_service_id",
        "_used_orders",
        "tasks",
    )

    def __init__(
        self,
        service_id: str,
        pipeline: FilterPipeline,
        pool: NodePool,
        tasks: int,
        service_nodes: list[NodeServiceStats],
    ) -> None:
        self.tasks = tasks
        self._service_id = service_id
        self._pipeline = pipeline
        self._has_dynamic_filters = pipeline.has_dynamic_filters
        self._pool = pool
        self._popped: list[NodeInfo] = []
        self._used_orders = {entry.info.order for entry in service_nodes}
        self._leaving = {
            entry.info.order: entry.leaving for entry in service_nodes if entry.leaving
        }
        self._heap = [
            (entry.failures, entry.tasks, entry.info.active, entry.info.order, entry.info)
            for entry in service_nodes
        ]
        heapify(self._heap)

    @property
    def load(self) -> float:
        return self._pool.load

    def pick_node(self) -> NodeInfo | None:
        info = self._pick_unused_node() or self._pick_service_node()
        if info is not None:
            self.tasks += 1
            self._pool.active += 1
        return info

    def close(self) -> None:
        self._pool.push_all(self._popped)
        self._popped = []

    def _pick_unused_node(self) -> NodeInfo | None:
        heap = self._pool.heap
        while heap:
            active, order, info = heap[0]
            if info.active != active:
                heapreplace(heap, (info.active, order, info))
                continue
            heappop(heap)
            self._popped.append(info)
            if order in self._used_orders:
                continue
            self._used_orders.add(order)
            if not self._has_dynamic_filters or self._pipeline.has_capacity(info):
                heappush(self._heap, (0, 1, active + 1, order, info))
                return info
        return None

    def _pick_service_node(self) -> NodeInfo | None:
        heap, service_id = self._heap, self._service_id
        while heap:
            failures, tasks, active, order, info = heap[0]
            current = info.by_service.get(service_id, 0) - self._leaving.get(order, 0)
            if current != tasks or info.active != active:
                heapreplace(heap, (failures, current, info.active, order, info))
            elif self._has_dynamic_filters and not self._pipeline.has_capacity(info):
                heappop(heap)
            else:
                return info
        return None
