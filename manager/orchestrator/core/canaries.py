"""Create the canary tasks for the rollout of a replicated or global service.

In a replicated service, each canary shares a slot (the position of one replica) with a stable task.

In a global service, each node runs either the stable or the canary version. Nodes that have the
canary keep it, and more nodes are added in order of host name. The choice needs no stored state, so
a new leader selects the same nodes.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from manager.orchestrator.core.defaults import update_policy
from manager.orchestrator.core.dirty import is_canary_task
from manager.orchestrator.core.draft import ServiceDraft, slot_order
from manager.orchestrator.core.global_ import meets_constraints
from manager.orchestrator.core.new_task import new_task
from manager.orchestrator.core.replace_on_nodes import replace_on_nodes
from manager.orchestrator.core.replicated import get_replicas, is_filled
from manager.orchestrator.core.restart import is_finished
from manager.orchestrator.core.view import ServiceView
from manager.scheduler.core.node_info import NodeInfo
from manager.scheduler.core.pipeline import FilterPipeline
from manager.scheduler.core.requirements import build_requirements
from manager.state.objects.node import Node
from manager.state.objects.rollout import Rollout
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_schedulable, is_up
from manager.state.queries.rollouts import (
    desired_canaries,
    is_kept_for_inspection,
    is_paused_manually,
)
from skep.api.types.nodes import NodeAvailability, NodeState
from skep.api.types.tasks import TaskState


def roll_out(draft: ServiceDraft) -> None:
    """Create the canary tasks that the rollout needs, and keep the stable tasks running.

    Slots that already have a canary are chosen first, then the lowest slots.
    """
    rollout = draft.view.rollout
    assert rollout is not None, "a service with a stable spec must have a rollout"
    slots = {key: tasks for key, tasks in draft.slots().items() if is_filled(draft, tasks)}
    canary_keys = {key for key, tasks in slots.items() if draft.has_canary(tasks)}
    count = desired_canaries(rollout, get_replicas(draft.service.spec))
    missing_count = count - len(canary_keys) - len(draft.omitted.canaries)
    if missing_count <= 0:
        return
    other_keys = (slots.keys() | draft.omitted.filled.keys()) - canary_keys - draft.omitted.canaries
    due_keys = (
        key
        for key in sorted(other_keys, key=slot_order)[:missing_count]
        if not has_finished_canary(draft, slots.get(key, []), rollout.attempt_started_ns)
    )
    for key in draft.include_batch(due_keys):
        draft.create(draft.target_state, slot=int(key), version=draft.service)


def has_finished_canary(draft: ServiceDraft, tasks: list[Task], since_ns: int = 0) -> bool:
    """Return whether a slot's last canary task ended since `since_ns` and will not restart."""
    return any(
        task.ended_ns >= since_ns and is_finished(task, draft.now_ns)
        for task in draft.canary_tasks(tasks)[-1:]
    )


def list_rollout_nodes(service: Service, nodes: Iterable[Node]) -> list[Node]:
    """Return the active nodes that are eligible for a service's tasks, sorted by host name.

    Nodes are included unless they are down, so a leader change does not alter the canary count.
    """
    pipeline = FilterPipeline(build_requirements(build_sample_task(service)))
    suitable = [
        node
        for node in nodes
        if is_up(node)
        and node.spec.Availability == NodeAvailability.ACTIVE
        and pipeline.filter_static([NodeInfo(_as_ready(node), 0)])
    ]
    return sorted(suitable, key=lambda node: (node.description.Hostname, node.id))


def build_sample_task(service: Service) -> Task:
    """Return an unstored task of the service, for running the scheduler's node filters."""
    return new_task(ServiceView(service=service), "", 0, desired=TaskState.RUNNING)


def _as_ready(node: Node) -> Node:
    return replace(node, status=replace(node.status, State=NodeState.READY))


def roll_out_global(draft: ServiceDraft, rollout: Rollout, stable: Service) -> None:
    """Run a canary task on the nodes chosen for this step, and a stable task on the others."""
    chosen = _choose_nodes(draft, rollout, stable)
    desired_versions = {}
    for node in _list_active_nodes(draft):
        if node.id in chosen:
            desired_versions[node.id] = draft.service
        elif meets_constraints(stable, node):
            desired_versions[node.id] = stable
    policy = update_policy(draft.service.spec, is_rollback=False)
    replace_on_nodes(draft, desired_versions, policy, rollout.attempt_started_ns)


def restore_global(draft: ServiceDraft, aborted_ns: int) -> None:
    """Replace the canary tasks that remain after an abort, using the rollback config.

    The updater is not used, because it would overwrite the UpdateStatus that reports the abort.
    """
    nodes = [node for node in _list_active_nodes(draft) if meets_constraints(draft.service, node)]
    policy = update_policy(draft.service.spec, is_rollback=True)
    replace_on_nodes(draft, {node.id: draft.service for node in nodes}, policy, aborted_ns)


def _list_active_nodes(draft: ServiceDraft) -> list[Node]:
    nodes = filter(is_schedulable, draft.nodes.values())
    return sorted(nodes, key=lambda node: (node.description.Hostname, node.id))


def _choose_nodes(draft: ServiceDraft, rollout: Rollout, stable: Service) -> set[str]:
    """Return the ids of the nodes that should run the canary version."""
    nodes = list_rollout_nodes(draft.service, draft.nodes.values())
    updated = {node.id for node in nodes if _has_canary(draft, rollout, node)}
    # If only the placement changed, a stable task counts as a canary if both specs allow its node.
    sample = build_sample_task(stable)
    unchanged = {
        node.id
        for node in nodes
        if meets_constraints(stable, node)
        and is_canary_task(draft.service, stable.spec, sample, node)
    }
    count = desired_canaries(rollout, len(nodes))
    is_paused = is_paused_manually(rollout) or is_kept_for_inspection(rollout)
    if not count or is_paused or draft.view.waits_for_rollout:
        return updated | unchanged
    # Prefer nodes that meet only the canary's constraints: they have no stable task to replace.
    nodes.sort(key=lambda node: (node.id not in updated, meets_constraints(stable, node)))
    chosen = {node.id for node in nodes[:count]}
    # When a node reconnects, there may be too many canaries. The surplus nodes revert to the stable
    # version only once the chosen canaries are running.
    are_running = all(_is_canary_running(draft, node_id) for node_id in chosen)
    return chosen | unchanged | (set() if are_running else updated)


def _has_canary(draft: ServiceDraft, rollout: Rollout, node: Node) -> bool:
    """Return whether a node has a runnable canary, or one that finished in this attempt."""
    canaries = draft.canary_tasks(draft.slots().get(node.id, []))
    if any(map(draft.is_runnable, canaries)):
        return True
    is_recent = bool(canaries) and canaries[-1].ended_ns >= rollout.attempt_started_ns
    return is_recent and is_finished(canaries[-1], draft.now_ns)


def _is_canary_running(draft: ServiceDraft, node_id: str) -> bool:
    canaries = draft.canary_tasks(draft.slots().get(node_id, []))
    return any(
        draft.is_runnable(task) and task.status.State is TaskState.RUNNING for task in canaries
    )
