"""The scheduler's node set: all nodes with their tasks, and a cache of node trees.

A *node tree* holds the eligible nodes for a placement, grouped by spread labels (see layout.py).
"""

from __future__ import annotations

from collections.abc import Iterable

from manager.core.objects.node import Node
from manager.core.objects.task import Task
from manager.core.scheduler.layout import EligibleNodeTree
from manager.core.scheduler.node_info import NodeInfo
from manager.core.scheduler.pipeline import FilterPipeline
from manager.core.scheduler.requirements import Requirements, ServiceVersion
from manager.core.scheduler.spread import NodeServiceStats

_MAX_CACHED_TREES = 64
"""The number of node trees kept; each refers to all its nodes."""


class ClusterView:
    """All nodes, indexed by id and by the services that have tasks or failures on them.

    The per-service indexes may contain stale nodes, which are removed on lookup.
    """

    def __init__(self) -> None:
        self._infos: dict[str, NodeInfo] = {}
        self._last_order = 0
        self._node_id_by_task: dict[str, str] = {}
        self._by_service: dict[str, dict[int, NodeInfo]] = {}
        self._by_failure: dict[ServiceVersion, dict[int, NodeInfo]] = {}
        self._node_trees: dict[tuple[object, ...], EligibleNodeTree] = {}
        self._stale_trees: set[tuple[object, ...]] = set()

    def __len__(self) -> int:
        return len(self._infos)

    @property
    def infos(self) -> Iterable[NodeInfo]:
        """Return all nodes."""
        return self._infos.values()

    def info(self, node_id: str) -> NodeInfo | None:
        """Return one node."""
        return self._infos.get(node_id)

    def set_node(self, node: Node) -> bool:
        """Add or update a node; return False if nothing relevant to tasks has changed."""
        info = self._infos.get(node.id)
        if info is None:
            self._last_order += 1
            self._infos[node.id] = NodeInfo(node, self._last_order)
        elif _is_same_for_scheduling(info.node, node):
            return False
        else:
            info.replace(node)
        self._node_trees.clear()
        return True

    def remove_node(self, node_id: str) -> None:
        """Remove a node and its tasks."""
        info = self._infos.pop(node_id, None)
        if info is None:
            return
        self._node_trees.clear()
        for task_id in info.task_ids():
            del self._node_id_by_task[task_id]
            info.remove(task_id)

    def add_task(self, task: Task, requirements: Requirements) -> None:
        """Add or update a task on its node."""
        info = self._infos.get(task.node_id)
        if info is None or info.has_task(task, requirements):
            return
        active_before = info.active
        info.add(task, requirements)
        if info.active < active_before:
            self._invalidate_loads()
        self.record_assignment(task.service_id, task.id, task.node_id)

    def record_assignment(self, service_id: str, task_id: str, node_id: str) -> None:
        """Index a task that `NodeInfo.assign` has already added to its node."""
        info = self._infos[node_id]
        self._node_id_by_task[task_id] = node_id
        self._by_service.setdefault(service_id, {})[info.order] = info

    def release_task(self, task_id: str) -> bool:
        """Release a task's resources; return False if it held none."""
        node_id = self._node_id_by_task.pop(task_id, None)
        info = self._infos.get(node_id) if node_id is not None else None
        if info is None:
            return False
        self._invalidate_loads()
        return info.remove(task_id)

    def record_failure(self, node_id: str, version: ServiceVersion, now_ns: int) -> None:
        """Record the failure of a task on a node."""
        info = self._infos.get(node_id)
        if info is not None:
            info.record_failure(version, now_ns)
            self._by_failure.setdefault(version, {})[info.order] = info

    def service_nodes(self, requirements: Requirements, now_ns: int) -> list[NodeServiceStats]:
        """Return the nodes that run tasks of the service, or on which its tasks recently failed."""
        version = (requirements.service_id, requirements.spec_version)
        nodes = self._by_service.get(requirements.service_id, {}) | self._by_failure.get(
            version, {}
        )
        service_nodes = []
        for order, info in nodes.items():
            tasks = info.by_service.get(requirements.service_id, 0)
            failures = info.recent_failures(version, now_ns)
            if self._infos.get(info.node.id) is info and (tasks or failures):
                service_nodes.append(NodeServiceStats(info, tasks, failures))
            else:
                self._by_service.get(requirements.service_id, {}).pop(order, None)
        self._drop_old_failures(version)
        return service_nodes

    def node_tree(self, requirements: Requirements) -> EligibleNodeTree:
        """Return the eligible nodes for these requirements, with their current loads."""
        key = (requirements.placement_key, requirements.preferences)
        tree = self._node_trees.get(key)
        if tree is None:
            if len(self._node_trees) >= _MAX_CACHED_TREES:
                self._node_trees.clear()
            candidates = FilterPipeline(requirements).filter_static(self._infos.values())
            tree = self._node_trees[key] = EligibleNodeTree(candidates, requirements.preferences)
        elif key in self._stale_trees:
            tree.refresh()
        self._stale_trees.discard(key)
        return tree

    def _invalidate_loads(self) -> None:
        """Mark the node trees as outdated, since some nodes have fewer tasks."""
        self._stale_trees.update(self._node_trees)

    def _drop_old_failures(self, version: ServiceVersion) -> None:
        failing = self._by_failure.get(version)
        if failing is None:
            return
        for order in [order for order, info in failing.items() if not info.has_failed(version)]:
            del failing[order]
        if not failing:
            del self._by_failure[version]


def _is_same_for_scheduling(before: Node, after: Node) -> bool:
    return (
        before.description == after.description
        and before.spec == after.spec
        and before.status == after.status
        and before.role == after.role
    )
