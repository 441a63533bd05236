"""Convert stored tasks to their API form."""

from __future__ import annotations

from msgspec.structs import replace

from manager.allocator.core.networks import is_address_visible
from manager.orchestrator.core.anchors import find_anchors
from manager.orchestrator.core.blocked_update import get_blocked_reason
from manager.orchestrator.core.reload_progress import get_reload_error
from manager.secrets.core.sync_problems import describe_task_problem
from manager.state.core.query import View
from manager.state.core.tables import slot_key
from manager.state.objects.node import Node
from manager.state.objects.task import Task as StoredTask
from manager.state.queries.cluster_network import find_network, network_to_api
from manager.state.queries.node_status import is_disconnected, is_temporarily_down, is_unreachable
from manager.state.queries.replication import (
    find_wait_to_stop,
    get_replication_status,
    is_group_task,
)
from manager.state.queries.targets import gets_traffic
from manager.state.queries.task_state import is_refused_by_scheduler
from skep.api.types.cluster_networks import NetworkAttachment
from skep.api.types.objects import ObjectVersion
from skep.api.types.tasks import Task, TaskState, TaskStatus
from skep.process.times import to_api_time


def to_api(task: StoredTask, view: View) -> Task:
    """Return a task in its API form; its networks are looked up in `view`."""
    status = get_displayed_status(task, view)
    if status.Replication is not None:
        role = get_replication_status(task, view.nodes.get(task.node_id))
        status = replace(status, Replication=role)
    return Task(
        ID=task.id,
        Version=ObjectVersion(Index=task.meta.version_index),
        CreatedAt=to_api_time(task.meta.created_ns),
        UpdatedAt=to_api_time(task.meta.updated_ns),
        Spec=task.spec,
        ServiceID=task.service_id,
        # Hide a one-off task's slot, or clients would mistake it for the slot's replica.
        Slot=0 if task.one_off else task.api_slot,
        NodeID=task.node_id,
        Status=replace(status, Readiness=None, Image=None, Settings=None)
        if status.Readiness or status.Image or status.Settings
        else status,
        DesiredState=task.desired_state,
        NetworksAttachments=[
            NetworkAttachment(
                Network=replace(network_to_api(network), Owner=""),
                Addresses=[
                    address
                    for address in attachment.addresses
                    if is_address_visible(network, address)
                ],
            )
            for attachment in task.networks
            if (network := find_network(view, attachment.network_id)) is not None
        ],
        GenericResources=task.generic_resources,
        JobIteration=None
        if task.job_iteration is None
        else ObjectVersion(Index=task.job_iteration),
        Volumes=task.volumes or None,
    )


def get_displayed_status(task: StoredTask, view: View) -> TaskStatus:
    """Return the status to show to clients, which is normally the last reported status.

    A task that is stuck on a down node is shown as PENDING: it may still be running there, but
    clients would wrongly count it as available. For an unschedulable task, `Err` also explains why
    the update is blocked. For a running task, it reports a failed reload or secret sync.
    """
    if is_refused_by_scheduler(task) and task.desired_state is TaskState.RUNNING:
        service = view.services.get(task.service_id)
        if service is not None and (reason := get_blocked_reason(service.update_status)):
            return replace(task.status, Err=f"{task.status.Err}; the update is blocked: {reason}")
    node = view.nodes.get(task.node_id)
    should_run = task.desired_state <= TaskState.COMPLETE and task.status.State <= TaskState.RUNNING
    if node is None or not should_run or not is_temporarily_down(node):
        error = (
            should_run
            and not task.status.Err
            and (
                _describe_lost_session(node)
                or get_reload_error(task)
                or _describe_held_stop(view, task)
                or describe_task_problem(view, task.spec)
            )
        )
        return replace(task.status, Err=error) if error else task.status
    name = node.display_name
    reason = f"node {name} is down, and the task fits no other node"
    if node.is_serving and task.slot and gets_traffic(view, task):
        reason = f"node {name} is down{_explain_stuck(view, task)}; its container keeps its traffic"
    return replace(task.status, State=TaskState.PENDING, Err=reason)


def _explain_stuck(view: View, task: StoredTask) -> str:
    """Explain why a task on a down node has not been replaced; return "" if it has been."""
    others = view.tasks.by(slot=slot_key(task.service_id, task.slot))
    if any(other.id != task.id and other.desired_state <= TaskState.RUNNING for other in others):
        return ""
    if pinned_peer := find_anchors(view, [task]).get(task.id):
        return (
            f", and the task shares a network with {pinned_peer.slot_name}, which cannot leave it"
        )
    return ", and the task fits no other node"


def _describe_held_stop(view: View, task: StoredTask) -> str:
    wait = is_group_task(task) and find_wait_to_stop(view.services.get(task.service_id), task.id)
    return wait.reason if wait and wait.is_stuck else ""


def _describe_lost_session(node: Node | None) -> str:
    if node is None or not is_disconnected(node):
        return ""
    state = "does not answer" if is_unreachable(node) else "has lost its connection to the leader"
    return f"node {node.display_name} {state}"
