"""Stop-first replacement of a task: the new task is prepared before the old task stops.

    create the replacement ──► it can start ──► stop the old task ──► start the replacement
      the old task still runs    it has a node, its image and secrets; dependencies are met

This sequence is a *handover*. Updates, rollbacks, secret rotations and drains all use it, unless
they use start-first. The replacement refers to the old task in `replaced_task_id`. That field holds
the replacement in READY, and lets the scheduler count the resources that the old task will free.
"""

from __future__ import annotations

from typing import Final

from manager.orchestrator.core.draft import ServiceDraft, get_slot_key
from manager.orchestrator.core.failover import may_overlap, may_serve_until_replaced
from manager.orchestrator.core.global_ import meets_constraints
from manager.orchestrator.core.restart import is_delayed
from manager.orchestrator.drain.core import budget
from manager.orchestrator.drain.core.lifecycle import is_healthy, is_moving_tasks
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.mounts import list_cluster_mounts
from manager.state.queries.task_state import is_refused_by_scheduler
from skep.api.reasons.tasks import TaskReason
from skep.api.types.nodes import NodeState
from skep.api.types.tasks import TaskState
from skep.process.times import SECOND_NS

_BUDGET_POLL_NS: Final = SECOND_NS
_SLOW_START_NS: Final = 10 * SECOND_NS
"""How long a replacement may take to start before the update status reports it as waiting."""


def replace_stop_first(
    draft: ServiceDraft,
    old_tasks: list[Task],
    *,
    version: Service | None = None,
    ending_task_id: str = "",
) -> None:
    """Create the replacement of a slot's tasks. A healthy task runs until the new one can start."""
    if _must_defer(draft, old_tasks, version):
        return
    kept = next(filter(is_healthy, old_tasks), None)
    if kept is None and draft.is_held((version or draft.service).spec_version):
        kept = next((task for task in old_tasks if not draft.is_held(task.spec_version)), None)
    if not draft.view.may_hand_over:
        kept = None
    for task in old_tasks:
        if task is not kept:
            draft.set_desired_state(task, TaskState.SHUTDOWN)
    old = old_tasks[0]
    draft.create(
        TaskState.READY,
        slot=old.slot,
        node_id="" if old.slot else old.node_id,
        version=version,
        ending_task_id=ending_task_id,
        replaced_task_id="" if kept is None else kept.id,
        is_replacement=True,
    )


def fall_back_to_stop_first(
    draft: ServiceDraft, old_tasks: list[Task], new: Task, version: Service | None = None
) -> bool:
    """Fall back to stop-first if a start-first replacement does not fit; return True if so."""
    if new.replaced_task_id or not _lacks_capacity(new) or _must_defer(draft, old_tasks, version):
        return False
    draft.set_desired_state(new, TaskState.SHUTDOWN)
    replace_stop_first(draft, old_tasks, version=version, ending_task_id=new.ending_task_id)
    return True


def list_handovers(draft: ServiceDraft, tasks: list[Task]) -> list[tuple[Task, Task]]:
    """Return (old, new) pairs in which the old task runs while its stop-first replacement waits."""
    return [(old, new) for new in tasks if (old := draft.find_replaced_task(new)) is not None]


def hand_over(draft: ServiceDraft) -> None:
    """Stop old tasks whose replacements are ready, within the disruption budget.

    Tasks that a node drain is moving are skipped.
    A task on a down node cannot be stopped, so it keeps serving until its replacement is healthy.
    """
    for old, new in list_handovers(draft, draft.tasks):
        if (
            may_serve_until_replaced(draft, old)
            and may_overlap(draft, old)
            and can_start(draft, old, new)
        ):
            draft.set_desired_state(new, TaskState.RUNNING)
    stoppable = [
        old
        for old, new in list_handovers(draft, draft.tasks)
        if (can_start(draft, old, new) or _may_stop_without_node(draft, old, new))
        and not (new.drained_node_id and is_moving_tasks(draft.nodes.get(old.node_id)))
    ]
    max_stops = budget.count_update_stops(draft) if stoppable else None
    for old in stoppable:
        if max_stops is not None and budget.is_available(draft, old):
            if max_stops <= 0:
                draft.wake_at(draft.now_ns + _BUDGET_POLL_NS)
                continue
            max_stops -= 1
        draft.set_desired_state(old, TaskState.SHUTDOWN)


def can_start(draft: ServiceDraft, old: Task, new: Task) -> bool:
    """Return whether a replacement is ready to start as soon as the old task stops."""
    if draft.is_held(new.spec_version):
        return False
    if _waits_for_cluster_volume(old, new):
        return not may_serve_until_replaced(draft, old)
    node = draft.nodes.get(new.node_id)
    is_prepared = new.status.State is TaskState.READY and not is_delayed(draft, new)
    return is_prepared and node is not None and node.status.State == NodeState.READY


def _may_stop_without_node(draft: ServiceDraft, old: Task, new: Task) -> bool:
    """Return whether an old compatibility level stops a task whose replacement has no node.

    Two services may swap their nodes or host ports, and a constraint that no node meets may be
    meant to stop a service. A node's passing fault stops nothing at any level.
    """
    if not draft.view.stops_without_node or not is_refused_by_scheduler(new) or not is_healthy(old):
        return False
    node = draft.nodes.get(old.node_id)
    if node is None or node.status.State != NodeState.READY or draft.is_held(new.spec_version):
        return False
    service = draft.service_for(new)
    has_eligible_node = any(meets_constraints(service, other) for other in draft.nodes.values())
    return _lacks_capacity(new) or not has_eligible_node


def explain_wait(draft: ServiceDraft, new: Task) -> str:
    """Return why the replacement of a running task waits; "" if it is just starting."""
    node = draft.nodes.get(new.node_id)
    if node is not None and node.status.State in (NodeState.DOWN, NodeState.DISCONNECTED):
        return f"waits for {node.display_name}: {node.status.Message or 'the node is down'}"
    if new.status.Err and new.status.State < TaskState.READY:
        return new.status.Err
    if new.desired_state is TaskState.READY and draft.is_held(new.spec_version):
        return f"waits for {draft.view.unmet_dependencies}"
    if new.attempt:
        last = max(draft.slots()[get_slot_key(new)], key=lambda task: task.ended_ns)
        return f"the last attempt failed: {last.status.Err or 'it exited'}"
    if new.status.State < TaskState.READY:
        is_slow = not draft.wait_until(new.meta.created_ns + _SLOW_START_NS)
        if is_slow and node is not None:
            return f"waits for its image and secrets on {node.display_name}"
    return ""


def _must_defer(draft: ServiceDraft, old_tasks: list[Task], version: Service | None) -> bool:
    """Return whether a replacement must not be created before its dependencies are met.

    If any manager is too old to support handovers, creating the replacement stops the old task.
    """
    return (
        not draft.view.may_hand_over
        and draft.is_held((version or draft.service).spec_version)
        and not all(draft.is_held(task.spec_version) for task in old_tasks)
    )


def _lacks_capacity(task: Task) -> bool:
    return is_refused_by_scheduler(task) and TaskReason.NO_CAPACITY in task.reasons


def _waits_for_cluster_volume(old: Task, new: Task) -> bool:
    """Return whether a replacement is unschedulable until the old task releases its volumes."""
    needed = {mount.Source for mount in list_cluster_mounts(new.spec)}
    held = {mount.Source for mount in list_cluster_mounts(old.spec)}
    return bool(needed & held) and _lacks_capacity(new)
