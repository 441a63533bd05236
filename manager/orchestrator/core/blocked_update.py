"""Detect updates that cannot complete, and format the reason why an update waits.

The reason is appended to the update's status message, which Docker's CLI prints. Managers of
earlier releases store it nowhere else, so the table in skep/api/reasons/updates.py reads it back.

A start-first update is *blocked* if the old tasks occupy all nodes. An update is *stranded* if it
has moved all tasks to nodes which the other nodes cannot reach.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.orchestrator.core.canaries import build_sample_task, list_rollout_nodes
from manager.orchestrator.core.defaults import update_policy
from manager.orchestrator.core.dirty import needs_update
from manager.orchestrator.core.draft import ServiceDraft, get_slot_key
from manager.orchestrator.core.update_progress import UPDATING_STATES
from manager.scheduler.core.node_info import NodeInfo
from manager.scheduler.core.pipeline import FilterPipeline
from manager.scheduler.core.requirements import Requirements, build_requirements, host_ports
from manager.scheduler.core.scopes import restrict_nodes
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.group import MemberWait
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.mounts import list_cluster_mounts
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.task_state import is_active_on_node
from manager.volumes.core import placement
from skep.api.reasons.updates import UpdateReason, parse_update_message, split_update_message
from skep.api.types.services import UpdateState, UpdateStatus
from skep.process.times import SECOND_NS

_BLOCKED_PREFIX = "start-first cannot start a new task while the old task"
STRANDED_REASON: Final = "all new tasks are on nodes that are cut off from their networks"

_BLOCKED_SEPARATOR: Final = "; blocked: "
_WAITING_SEPARATOR: Final = "; old tasks keep running: "
_STEP_SEPARATOR: Final = "; replication group: "


def explain_blocked_update(view: View | Transaction, service: Service) -> str:
    """Return why a service's update or rollback can never proceed; "" if it can.

    `service` has the new spec and spec version, and need not be stored yet. A replicated service
    needs one node with room for a new task. A global service needs room on each of its nodes.
    """
    status = service.update_status
    state = UpdateState.UPDATING if status is None else status.State
    if state in (UpdateState.PAUSED, UpdateState.ROLLBACK_PAUSED):  # also after an aborted rollout
        return ""
    is_rollback = state == UpdateState.ROLLBACK_STARTED
    is_start_first = update_policy(service.spec, is_rollback=is_rollback).is_start_first
    if not is_start_first or service.job is not None or active_rollout(view, service.id):
        return ""
    sample = build_sample_task(service)
    return _explain_volume_conflict(view, service, sample) or _explain_full_nodes(
        view, service, sample
    )


def explain_no_capacity(view: View | Transaction, service: Service) -> str:
    """Return why the old tasks leave no capacity for a new task, or "" if a new task fits."""
    return _find_capacity_conflict(view, service, build_sample_task(service))


def explain_stranded(draft: ServiceDraft, started_ns: int) -> str:
    """Return why an update is stranded and must not complete yet, or "" if it is not stranded.

    The scheduler detects a network partition only once a task is affected, and may have placed all
    new tasks by then. The update is not delayed if the old tasks were on partitioned nodes too.
    """
    if not draft.view.partitioned_nodes or draft.view.omitted is not None:
        return ""
    runnable = [*filter(draft.is_runnable, draft.tasks)]
    partitioned_ids = draft.view.partitioned_nodes.select(runnable[0]) if runnable else frozenset()
    if not runnable or any(task.node_id not in partitioned_ids for task in runnable):
        return ""
    has_left_reachable_node = any(
        task.running_ns
        and task.node_id not in partitioned_ids
        and task.meta.updated_ns >= started_ns > task.meta.created_ns
        for task in draft.tasks
    )
    if not has_left_reachable_node:
        return ""
    draft.wake_at(draft.now_ns + SECOND_NS)  # poll, since network partitions cause no store event
    return STRANDED_REASON


def _explain_volume_conflict(view: View | Transaction, service: Service, sample: Task) -> str:
    if list_cluster_mounts(sample.spec):
        for old in _find_outdated_tasks(view, service).values():
            if name := placement.find_contested_volume(view, old, sample):
                return f"{_BLOCKED_PREFIX} has the volume {name}: use --update-order stop-first"
    return ""


def _explain_full_nodes(view: View | Transaction, service: Service, sample: Task) -> str:
    cause = _find_capacity_conflict(view, service, sample)
    is_global = service.spec.Mode.Global is not None
    remedy = "use --update-order stop-first" + ("" if is_global else ", or add a node")
    return cause and f"{_BLOCKED_PREFIX} {cause}: {remedy}"


def _find_capacity_conflict(view: View | Transaction, service: Service, sample: Task) -> str:
    ports = host_ports(sample.endpoint.Spec.Ports)
    requirements = replace(build_requirements(sample), ports=ports)
    pipeline = FilterPipeline(requirements)
    outdated = _find_outdated_tasks(view, service) if pipeline.has_dynamic_filters else {}
    is_global = service.spec.Mode.Global is not None
    cause = ""
    nodes = restrict_nodes(view, service, view.nodes) if outdated else ()
    for node in list_rollout_nodes(service, nodes):
        info = _build_node_info(view, node)
        if pipeline.has_capacity(info):
            if not is_global:
                return ""
        elif not cause and node.id in outdated:
            conflict = _describe_conflict(requirements, info)
            info.remove(outdated[node.id].id)
            cause = conflict if pipeline.has_capacity(info) else ""
    return cause


def _find_outdated_tasks(view: View | Transaction, service: Service) -> dict[str, Task]:
    """Return one outdated task per node; {} while any replacement is making progress."""
    outdated: list[Task] = []
    updated_slots = set()
    for task in filter(is_active_on_node, view.tasks.by(service=service.id)):
        if needs_update(service, task, view.nodes.get(task.node_id)):
            outdated.append(task)
        else:
            updated_slots.add(get_slot_key(task))
    if any(get_slot_key(task) in updated_slots for task in outdated):
        return {}
    return {task.node_id: task for task in outdated}


def _build_node_info(view: View | Transaction, node: Node) -> NodeInfo:
    info = NodeInfo(node, 0)
    for task in filter(is_active_on_node, view.tasks.by(node=node.id)):
        info.add(task, build_requirements(task))
    return info


def _describe_conflict(requirements: Requirements, info: NodeInfo) -> str:
    if ports := requirements.ports & info.ports.keys():
        protocol, number = min(ports)
        return f"has the host port {number}/{protocol}"
    if 0 < requirements.max_replicas <= info.by_service.get(requirements.service_id, 0):
        return f"counts towards --replicas-max-per-node {requirements.max_replicas}"
    return "holds its reserved resources"


def format_blocked_reason(reason: str) -> str:
    """Return the status message suffix for an update that cannot proceed."""
    return _BLOCKED_SEPARATOR + reason


def format_wait_reason(slot_name: str, reason: str) -> str:
    """Return the status message suffix for an update whose new task cannot start yet."""
    return f"{_WAITING_SEPARATOR}{slot_name}: {reason}"


def format_member_wait(wait: MemberWait) -> str:
    """Return the status message suffix for an update that waits for its replication group."""
    return (_WAITING_SEPARATOR if wait.is_stuck else _STEP_SEPARATOR) + wait.reason


def list_waits(status: UpdateStatus | None) -> frozenset[UpdateReason]:
    """Return the reasons of a running update. Any other's message may quote a task's error."""
    if status is None or status.State not in UPDATING_STATES:
        return frozenset()
    return parse_update_message(status.Message)


def get_blocked_reason(status: UpdateStatus | None) -> str:
    """Return the text that says why an update cannot proceed; "" if it can."""
    if status is None or UpdateReason.BLOCKED not in list_waits(status):
        return ""
    return split_update_message(status.Message)[1]


def strip_status_reason(status: UpdateStatus) -> UpdateStatus:
    """Return the status with any blocked or wait reason stripped from its message."""
    return replace(status, Message=split_update_message(status.Message)[0])
