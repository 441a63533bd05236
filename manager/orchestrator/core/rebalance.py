"""Move tasks from busy nodes to idle ones, for services with `skep.rebalance=auto`.

The label can be set on the service or on the cluster. Tasks move one at a time: a replacement is
created in the same slot on the least loaded node, and the old task is stopped once the replacement
is running and healthy. A move starts only after all tasks have been stable for `STABLE_PERIOD_NS`.
All state is stored in the tasks, so a new leader can continue a move.
"""

from __future__ import annotations

from manager.inventory.core.mounts import has_data_on_node
from manager.orchestrator.core.dirty import is_dirty
from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.global_ import meets_constraints
from manager.orchestrator.core.move import MOVE_TIMEOUT_NS, creation_order, is_move_in_progress
from manager.orchestrator.drain.core.lifecycle import is_moving_tasks
from manager.scheduler.core.constraint import get_node_label
from manager.scheduler.core.requirements import list_spread_labels
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_schedulable
from skep.api.types.tasks import TaskState
from skep.process.times import MINUTE_NS, SECOND_NS

STABLE_PERIOD_NS = 10 * SECOND_NS
"""How long all tasks must have run before a move, and so the minimum time between moves."""

FAILED_NODE_COOLDOWN_NS = 10 * MINUTE_NS
"""How long a node is avoided as a target after a task of the service failed there."""

_FAILED_STATES = (TaskState.FAILED, TaskState.REJECTED, TaskState.ORPHANED)


def rebalance(draft: ServiceDraft) -> None:
    """Finish a move in progress, or start one if all tasks are stable and the load is uneven.

    Updates, rollbacks and drains take precedence: they replace tasks anyway.
    """
    if not draft.view.should_rebalance:
        return
    for tasks in _group_runnable_by_slot(draft):
        if len(tasks) > 1:
            _finish_move(draft, tasks)
    slots = _group_runnable_by_slot(draft)
    if all(len(tasks) == 1 for tasks in slots) and _is_stable(draft, [task for (task,) in slots]):
        _start_move(draft, [task for (task,) in slots])


def _group_runnable_by_slot(draft: ServiceDraft) -> list[list[Task]]:
    """Return the runnable tasks of each slot, oldest first."""
    slots = (
        sorted(filter(draft.is_runnable, slot), key=creation_order)
        for slot in draft.slots().values()
    )
    return [tasks for tasks in slots if tasks]


def _finish_move(draft: ServiceDraft, tasks: list[Task]) -> None:
    """Stop the old task once the new one runs."""
    if is_move_in_progress(draft, tasks):
        old, new = tasks
        if new.status.State is TaskState.RUNNING:
            draft.set_desired_state(old, TaskState.SHUTDOWN)
        else:
            draft.wake_at(new.meta.created_ns + MOVE_TIMEOUT_NS)


def _is_stable(draft: ServiceDraft, tasks: list[Task]) -> bool:
    if not tasks:
        return False
    nodes = draft.nodes
    if any(task.status.State is not TaskState.RUNNING for task in tasks):
        return False
    if any(is_moving_tasks(nodes.get(task.node_id)) for task in tasks):
        return False
    if any(is_dirty(draft.service, task, nodes.get(task.node_id)) for task in tasks):
        return False
    last_start_ns = max(task.running_ns for task in tasks)
    last_created_ns = max(task.meta.created_ns for task in draft.tasks)
    return not draft.wait_until(max(last_start_ns, last_created_ns) + STABLE_PERIOD_NS)


def _start_move(draft: ServiceDraft, tasks: list[Task]) -> None:
    """Move a task from the most loaded node to the least loaded node in the same spread group.

    A difference of one task counts as balanced, since a move would only reverse it.
    """
    eligible_ids = {
        node.id
        for node in draft.nodes.values()
        if is_schedulable(node) and meets_constraints(draft.service, node)
    }
    tasks_by_node: dict[str, list[Task]] = {}
    for task in tasks:
        tasks_by_node.setdefault(task.node_id, []).append(task)
    avoided_node_ids = _find_nodes_to_avoid(draft)
    targets = sorted(
        eligible_ids - avoided_node_ids,
        key=lambda node_id: (len(tasks_by_node.get(node_id, ())), node_id),
    )
    sources = sorted(tasks_by_node, key=lambda node_id: (-len(tasks_by_node[node_id]), node_id))
    for source in sources:
        if any(map(has_data_on_node, tasks_by_node[source])):
            continue
        for target in targets:
            if len(tasks_by_node[source]) - len(tasks_by_node.get(target, ())) < 2:
                break
            if _have_same_preferences(draft, source, target):
                newest = max(tasks_by_node[source], key=creation_order)
                draft.create(
                    TaskState.RUNNING, slot=newest.slot, node_id=target, is_replacement=True
                )
                return


def _find_nodes_to_avoid(draft: ServiceDraft) -> set[str]:
    """Return the nodes on which a task of the service recently failed, or never started."""
    since_ns = draft.now_ns - FAILED_NODE_COOLDOWN_NS
    return {
        task.node_id
        for task in draft.tasks
        if task.status.State in _FAILED_STATES and task.ended_ns > since_ns
    } | {
        task.node_id
        for task in draft.tasks
        if not draft.is_runnable(task) and not task.running_ns and task.meta.created_ns > since_ns
    }


def _have_same_preferences(draft: ServiceDraft, source: str, target: str) -> bool:
    """Return whether two nodes have the same values for all `--placement-pref` labels."""
    preferences = list_spread_labels(draft.service.spec.TaskTemplate.Placement)
    nodes = [draft.nodes.get(node_id) for node_id in (source, target)]
    values = {tuple(get_node_label(node, label) for label in preferences) for node in nodes if node}
    return len(values) == 1 and None not in nodes
