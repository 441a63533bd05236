"""The scheduler's node set: all nodes with their tasks, and a cache of node trees.

A *node tree* holds the eligible nodes for a placement, grouped by spread labels (node_tree.py).
Before each use, a tree catches up with the nodes that have changed since its last use.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from manager.scheduler.core.node_info import NodeInfo
from manager.scheduler.core.node_tree import EligibleNodeTree
from manager.scheduler.core.requirements import Requirements, ServiceVersion
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from manager.state.queries.wireguard import is_waiting_for_wireguard

_MAX_CACHED_TREES = 64
"""Bounds memory use, since each cached tree holds a reference to every node."""


class NodeSet:
    """All nodes, indexed by id and by the services that have tasks or failures on them."""

    def __init__(self) -> None:
        self._infos: dict[str, NodeInfo] = {}
        self._last_order = 0
        # Maps each task whose assignment is not committed yet to its node.
        self._unconfirmed: dict[str, NodeInfo] = {}
        self._by_service: dict[str, dict[NodeInfo, int]] = {}
        self._by_failure: dict[ServiceVersion, set[NodeInfo]] = {}
        # The sequence number of each node's last change, in ascending order.
        self._changes: dict[NodeInfo, int] = {}
        self._last_change = 0
        # The trees, least recently used first, each with the last change that it has seen.
        self._node_trees: dict[tuple[object, ...], tuple[EligibleNodeTree, int]] = {}

    def __len__(self) -> int:
        return len(self._infos)

    @property
    def infos(self) -> Iterable[NodeInfo]:
        """Return all nodes."""
        return self._infos.values()

    def info(self, node_id: str) -> NodeInfo | None:
        """Return the node with this id, or None if it is unknown."""
        return self._infos.get(node_id)

    def set_node(self, node: Node) -> bool:
        """Add or update a node; return False if nothing relevant to tasks has changed."""
        info = self._infos.get(node.id)
        if info is None:
            self._last_order += 1
            info = self._infos[node.id] = NodeInfo(node, self._last_order)
        elif _is_same_for_scheduling(info.node, node):
            return False
        else:
            info.replace(node)
        self._mark_changed(info)
        return True

    def remove_node(self, node_id: str) -> None:
        """Remove a node and its tasks."""
        info = self._infos.get(node_id)
        if info is None:
            return
        for task_id in info.task_ids():
            self.release_task(task_id, node_id)
        for failing in self._by_failure.values():
            failing.discard(info)
        del self._infos[node_id], self._changes[info]
        self._node_trees.clear()

    def add_task(self, task: Task, requirements: Requirements) -> None:
        """Add or update a task on its node."""
        self._unconfirmed.pop(task.id, None)
        info = self._infos.get(task.node_id)
        if info is None or info.has_task(task, requirements):
            return
        info.add(task, requirements)
        self._recount(task.service_id, info)

    def record_assignment(self, service_id: str, task_id: str, node_id: str) -> None:
        """Index a task that `NodeInfo.assign` has already added to its node."""
        info = self._unconfirmed[task_id] = self._infos[node_id]
        self._recount(service_id, info)

    def release_task(self, task_id: str, node_id: str) -> bool:
        """Release a task's resources; return False if it held none. `node_id` may be ""."""
        info = self._unconfirmed.pop(task_id, None) or self._infos.get(node_id)
        if info is None or (requirements := info.remove(task_id)) is None:
            return False
        self._recount(requirements.service_id, info)
        return True

    def record_failure(self, node_id: str, version: ServiceVersion, now_ns: int) -> None:
        """Record the failure of a task on a node."""
        info = self._infos.get(node_id)
        if info is not None:
            info.record_failure(version, now_ns)
            self._by_failure.setdefault(version, set()).add(info)

    def count_tasks(self, service_id: str) -> Mapping[NodeInfo, int]:
        """Return the number of a service's active tasks on each node, omitting nodes with none."""
        return self._by_service.get(service_id, {})

    def count_failures(self, version: ServiceVersion, now_ns: int) -> dict[NodeInfo, int]:
        """Return the recent failure count of each node where a spec version has failed often."""
        counts = {
            info: info.recent_failures(version, now_ns)
            for info in self._by_failure.pop(version, ())
        }
        if failing := {info for info in counts if info.has_failed(version)}:
            self._by_failure[version] = failing
        return {info: count for info, count in counts.items() if count}

    def node_tree(self, requirements: Requirements) -> EligibleNodeTree:
        """Return the eligible nodes for these requirements, with their current loads."""
        key = (requirements.placement_key, requirements.preferences)
        cached = self._node_trees.pop(key, None)
        tree, last_seen = cached or (EligibleNodeTree(requirements), 0)
        for info, change in reversed(self._changes.items()):
            if change <= last_seen:
                break
            tree.update(info)
        if len(self._node_trees) >= _MAX_CACHED_TREES:
            del self._node_trees[next(iter(self._node_trees))]
        self._node_trees[key] = tree, self._last_change
        return tree

    def _recount(self, service_id: str, info: NodeInfo) -> None:
        counts = self._by_service.setdefault(service_id, {})
        if count := info.by_service.get(service_id):
            counts[info] = count
        else:
            counts.pop(info, None)
            if not counts:
                del self._by_service[service_id]
        self._mark_changed(info)

    def _mark_changed(self, info: NodeInfo) -> None:
        self._last_change += 1
        self._changes.pop(info, None)
        self._changes[info] = self._last_change


def _is_same_for_scheduling(before: Node, after: Node) -> bool:
    return (
        before.description == after.description
        and before.spec == after.spec
        and before.status == after.status
        and before.role == after.role
        and before.ended_previews == after.ended_previews
        and is_waiting_for_wireguard(before) == is_waiting_for_wireguard(after)
    )
