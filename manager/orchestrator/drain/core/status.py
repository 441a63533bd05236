"""Describe a node's drain for users: its state, and the reason why each task is still there."""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.claims.core.labels import is_stateful_task
from manager.orchestrator.claims.core.placement import explain_pending, pin_to_claim
from manager.orchestrator.core.overlap import explain_stop_first
from manager.orchestrator.drain.core.clients import waits_for_clients
from manager.orchestrator.drain.core.images import describe_images, list_awaited_images
from manager.orchestrator.drain.core.lifecycle import (
    is_moving_tasks,
    list_mounted_volumes,
    list_remaining_tasks,
    waits_for_group,
)
from manager.state.core.query import View
from manager.state.core.tables import slot_key
from manager.state.objects.node import Node, NodeDrain
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.node_status import is_disconnected, is_up
from manager.state.queries.replication import find_wait_to_stop
from manager.state.queries.task_state import is_refused_by_scheduler
from skep.api.behavior_changes.v0_3 import DRAIN_ORDER
from skep.api.labels.table.services import MAX_UNAVAILABLE
from skep.api.types.cluster.runs import TRIAL_LABEL
from skep.api.types.nodes import DrainState, DrainStatus, DrainTask, NodeAvailability
from skep.api.types.tasks import TaskState, TaskStatus
from skep.process.times import to_api_time


def to_drain_status(drain: NodeDrain) -> DrainStatus:
    """Return the stored part of a drain's status."""
    return DrainStatus(
        State=drain.state,
        StartedAt=to_api_time(drain.started_ns),
        Deadline=to_api_time(drain.deadline_ns),
        EndedAt=to_api_time(drain.ended_ns) if drain.ended_ns else "",
        ForcedTasks=drain.forced,
    )


def describe_drain(view: View, node: Node) -> DrainStatus:
    """Return the status of a node's last drain, with its tasks; State is "" if there is none."""
    if node.spec.Availability != NodeAvailability.DRAIN:
        return DrainStatus() if node.drain is None else to_drain_status(node.drain)
    tasks = view.tasks.by(node=node.id)
    remaining = sorted(list_remaining_tasks(node, tasks), key=_eviction_order)
    status = (
        DrainStatus(State=DrainState.STOPPING if remaining else DrainState.COMPLETE)
        if node.drain is None
        else to_drain_status(node.drain)
    )
    waiting = [
        _to_drain_task(
            task, _explain_member(view, node, task) or _explain_remaining_task(view, node, task)
        )
        for task in remaining
    ]
    return replace(
        status,
        Message=_summarize(view, node, waiting),
        Tasks=waiting,
        Images=[*describe_images(view, node)],
        WaitingServices=_list_waiting_services(view, node, tasks),
        PendingTasks=[
            _to_drain_task(task, reason)
            for task in _list_replacements(view, node, tasks)
            if (reason := _explain_unschedulable(view, node, task))
        ],
    )


def _eviction_order(task: Task) -> tuple[bool, str, int]:
    return not task.slot, task.service_name, task.slot


def _summarize(view: View, node: Node, remaining: list[DrainTask]) -> str:
    if not is_up(node):
        return "the node is down: its containers may run until it reconnects"
    if remaining and is_disconnected(node):
        return f"draining; {node.status.Message}"
    if not remaining:
        if volumes := list_mounted_volumes(node, view.volumes.by(node=node.id)):
            error = volumes[0].publications[node.id].node_error
            return f"unmounting the volume {volumes[0].name}" + (f": {error}" if error else "")
        if is_moving_tasks(node) and (images := list_awaited_images(view, node)):
            return f"draining; waits for a copy of the image {images[0].display_name}"
        return "the node has no tasks"
    others = f" ({len(remaining)} tasks remain)" if len(remaining) > 1 else ""
    return f"draining{others}; {remaining[0].Name}: {remaining[0].Reason}"


def _to_drain_task(task: Task, reason: str) -> DrainTask:
    name = task.slot_name if task.slot else task.service_name
    if TRIAL_LABEL in task.service_labels:
        name = f"trial of {task.service_name}"
    return DrainTask(ID=task.id, Name=name, Reason=reason)


def _explain_member(view: View, node: Node, task: Task) -> str:
    """Return why a replication group keeps a task on a drained node; "" if none does."""
    if not waits_for_group(task, node) or task.desired_state is not TaskState.RUNNING:
        return ""
    if (wait := find_wait_to_stop(view.services.get(task.service_id), task.id)) is None:
        return "waits for its replication group"
    way_out = f"; `skep node drain {node.display_name} --deadline 0` stops it anyway"
    return wait.reason + (way_out if wait.is_stuck else "")


def _explain_remaining_task(view: View, node: Node, task: Task) -> str:
    """Return why a task is still on a drained node."""
    service = view.services.get(task.service_id)
    is_replicated = bool(task.slot) and task.job_iteration is None and not task.one_off
    cause = ""
    if service and is_replicated:
        requires_opt_in = is_change_disabled(view, DRAIN_ORDER)
        cause = explain_stop_first(service.spec, task.spec, requires_opt_in=requires_opt_in)
    if service is None or task.desired_state > TaskState.COMPLETE or not is_moving_tasks(node):
        return f"stopping first, because {cause}" if cause else "stopping"
    if task.job_iteration is not None or task.one_off:
        return f"the {'one-off task' if task.one_off else 'job'} may finish until the deadline"
    if not task.slot:
        return "stops last, because its service is global"
    if waits_for_clients(view.unfiltered, task):
        return "runs until its clients have moved"
    return _explain_move(view, service, task, cause)


def _explain_move(view: View, service: Service, task: Task, cause: str) -> str:
    """Return why a replica has not moved yet. `cause` says why it stops first, if it does."""
    limit = service.spec.Labels.get(MAX_UNAVAILABLE.name)
    budget_wait = (
        "waits until other moved tasks of its service run"
        if limit is None
        else f"waits for the budget ({MAX_UNAVAILABLE}={limit})"
    )
    replacement = _find_newest_replacement(view, task)
    if replacement is None:
        return f"{budget_wait}; it stops first, because {cause}" if cause else "about to move"
    if is_refused_by_scheduler(replacement):
        wait = "waits for a node" if limit is None else f"{budget_wait}, or for a node"
        return f"{wait}: {replacement.status.Err}"
    return _describe_replacement(view, replacement)


def _find_newest_replacement(view: View, task: Task) -> Task | None:
    """Return a task's newest replacement, which may have failed or still be starting."""
    later = (
        other
        for other in view.tasks.by(slot=slot_key(task.service_id, task.slot))
        if other.meta.created_ns > task.meta.created_ns
        and (other.drained_node_id == task.node_id or not other.running_ns)
        and other.status.State is not TaskState.SHUTDOWN
        and (other.desired_state <= TaskState.RUNNING or other.ended_ns)
    )
    return max(later, key=lambda other: other.meta.created_ns, default=None)


def _describe_replacement(view: View, task: Task) -> str:
    node = view.nodes.get(task.node_id)
    location = "" if node is None else f" on {node.display_name}"
    if task.ended_ns:
        error = task.status.Err or "it exited"
        return f"its replacement{location} failed, and is tried again: {error}"
    return f"waits for its replacement{location}: {task.status.Err or task.status.State.value}"


def _list_waiting_services(view: View, node: Node, tasks: list[Task]) -> list[str]:
    """Return the services whose new tasks are pending because their volumes are on this node.

    Services labelled `skep.stateful` are omitted, since release 0.3.0 reports success for them.
    """
    slots = {slot_key(task.service_id, task.slot) for task in tasks if task.slot}
    pending = TaskStatus(State=TaskState.PENDING)  # treat unallocated tasks as pending too
    return sorted(
        {
            task.service_name
            for key in slots
            for task in view.tasks.by(slot=key)
            if not task.node_id
            and task.desired_state <= TaskState.COMPLETE
            and not is_stateful_task(task)
            and pin_to_claim(view, replace(task, status=pending)).node_id == node.id
        }
    )


def _explain_unschedulable(view: View, node: Node, task: Task) -> str:
    """Return why a replacement finds no node; "" if it may find one."""
    if is_refused_by_scheduler(task):
        return task.status.Err
    # The old task may stop, and so end the drain, before the scheduler has seen the new one.
    pending = replace(task, status=TaskStatus(State=TaskState.PENDING))
    is_bound = not task.node_id and pin_to_claim(view, pending).node_id == node.id
    return explain_pending(view, pending, "") if is_bound else ""


def _list_replacements(view: View, node: Node, tasks: list[Task]) -> list[Task]:
    """Return the replacements in slots whose old task has been told to stop."""
    stopped_slots: dict[str, bool] = {}
    for task in filter(lambda task: task.slot, tasks):
        key = slot_key(task.service_id, task.slot)
        is_stopped = task.desired_state > TaskState.COMPLETE
        stopped_slots[key] = stopped_slots.get(key, True) and is_stopped
    replacements = (
        task
        for key, is_stopped in stopped_slots.items()
        for task in view.tasks.by(slot=key)
        if is_stopped
        and task.drained_node_id == node.id
        and task.desired_state <= TaskState.COMPLETE
    )
    return sorted(replacements, key=lambda task: task.name)
