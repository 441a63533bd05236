"""Place tasks of one service and spec version, or explain why no node suits them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from msgspec import Struct

from manager.scheduler.core.filters import Filter
from manager.scheduler.core.node_info import NodeInfo
from manager.scheduler.core.node_tree import EligibleNodeTree
from manager.scheduler.core.pipeline import FilterPipeline
from manager.scheduler.core.requirements import Requirements
from manager.scheduler.core.spread import DecisionTree, ServiceLoad
from skep.api.types.resources import GenericResource

NO_NODE: Final = "-"
"""A node id that matches no node. A task pinned to it stays pending."""
ASSIGNED_MESSAGE = "scheduler assigned task to node"
CONFIRMED_MESSAGE = "scheduler confirmed task can run on preassigned node"


class Assignment(Struct, frozen=True, kw_only=True, gc=False):
    """The node and the generic resources chosen for a task. `docker service ps` shows `message`."""

    task_id: str
    node_id: str
    generic_resources: list[GenericResource]
    message: str = ASSIGNED_MESSAGE


class Unschedulable(Struct, frozen=True, gc=False):
    """A task that stays pending, and the reason."""

    task_id: str
    reason: str


Decision = Assignment | Unschedulable


def place_tasks(
    task_ids: Sequence[str],
    requirements: Requirements,
    node_tree: EligibleNodeTree,
    load: ServiceLoad,
    all_nodes: Iterable[NodeInfo],
    preferred: Mapping[str, Sequence[NodeInfo]],
    *extra: Filter,
) -> list[Decision]:
    """Choose a node for each task, and record each assignment on its node.

    node_tree:  the nodes that pass the static filters.
    all_nodes:  used to explain why a task could not be placed.
    preferred:  maps each task id to the nodes that have the task's data, best first.

    Runs in O(tasks * log(nodes) + the nodes that have tasks of the service).
    """
    tree = DecisionTree(requirements, node_tree, load, *extra)
    decisions: list[Decision] = []
    for index, task_id in enumerate(task_ids):
        info = tree.pick_node(preferred.get(task_id, ()))
        if info is None:
            reason = FilterPipeline(requirements, *extra).explain(all_nodes)
            decisions.extend(Unschedulable(unplaced_id, reason) for unplaced_id in task_ids[index:])
            break
        generic_resources = info.assign(task_id, requirements)
        decisions.append(
            Assignment(task_id=task_id, node_id=info.node.id, generic_resources=generic_resources)
        )
    tree.close()
    return decisions


def confirm_preassigned(
    task_id: str, requirements: Requirements, pipeline: FilterPipeline, info: NodeInfo | None
) -> Decision:
    """Return the decision for a task that is preassigned to a node, as in global services."""
    infos: Iterable[NodeInfo] = () if info is None else (info,)
    if info is None or not pipeline.fits(info):
        return Unschedulable(task_id, pipeline.explain(infos))
    return Assignment(
        task_id=task_id,
        node_id=info.node.id,
        generic_resources=info.assign(task_id, requirements),
        message=CONFIRMED_MESSAGE,
    )
