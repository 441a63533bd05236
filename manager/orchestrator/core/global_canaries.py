"""The rollout of a global service: choose the nodes that run the canary version.

Each node runs either the stable or the canary version. Nodes that have the canary keep it, and more
nodes are added in order of host name. The choice needs no stored state, so a new leader repeats it.
"""

from __future__ import annotations

from manager.orchestrator.core.defaults import update_policy
from manager.orchestrator.core.dirty import is_canary_task
from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.global_ import meets_constraints
from manager.orchestrator.core.replace_on_nodes import replace_on_nodes
from manager.orchestrator.core.restart import is_finished
from manager.orchestrator.core.rollout_nodes import build_sample_task, list_rollout_nodes
from manager.state.objects.node import Node
from manager.state.objects.rollout import Rollout
from manager.state.objects.service import Service
from manager.state.queries.node_status import is_schedulable
from manager.state.queries.rollout_reasons import is_paused_manually
from manager.state.queries.rollouts import desired_canaries, is_kept_for_inspection
from skep.api.types.tasks import TaskState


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
    # If only the placement changed, a stable task counts as a canary on nodes that meet both specs.
    sample = build_sample_task(stable)
    unchanged = {
        node.id
        for node in nodes
        if meets_constraints(stable, node)
        and is_canary_task(draft.service, stable.spec, sample, node)
    }
    count = desired_canaries(rollout, len(nodes))
    if not count or is_paused_manually(rollout) or is_kept_for_inspection(rollout):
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
