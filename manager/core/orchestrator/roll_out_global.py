"""The rollout of a global service: choose the nodes that run the new version.

A node runs one side. Nodes that have the new version keep it, and the others follow by host name,
so the choice needs no state of its own, and a new leader makes the same one.
"""

from __future__ import annotations

from api.types.tasks import TaskState
from manager.core.objects.node import Node
from manager.core.objects.rollout import Rollout
from manager.core.objects.service import Service
from manager.core.orchestrator.defaults import update_policy
from manager.core.orchestrator.dirty import is_canary_task
from manager.core.orchestrator.draft import ServiceDraft
from manager.core.orchestrator.global_ import meets_constraints
from manager.core.orchestrator.replace_on_nodes import replace_on_nodes
from manager.core.orchestrator.restart import is_finished
from manager.core.orchestrator.view import is_schedulable
from manager.core.rollout.machine import desired_canaries, is_kept_for_inspection
from manager.core.rollout.nodes import rollout_nodes, sample_task
from manager.core.rollout.reasons import is_paused_manually


def roll_out_global(draft: ServiceDraft, rollout: Rollout, stable: Service) -> None:
    """Give each node a task of the side that the rollout's step wants there."""
    chosen = _choose_nodes(draft, rollout, stable)
    sources = {}
    for node in _active_nodes(draft):
        if node.id in chosen:
            sources[node.id] = draft.service
        elif meets_constraints(stable, node):
            sources[node.id] = stable
    policy = update_policy(draft.service.spec, is_rollback=False)
    replace_on_nodes(draft, sources, policy, rollout.attempt_started_ns)


def restore_global(draft: ServiceDraft, aborted_ns: int) -> None:
    """Replace the new tasks that an abort has left, as a rollback would.

    The updater cannot do it: it would replace the status that shows the abort.
    """
    nodes = [node for node in _active_nodes(draft) if meets_constraints(draft.service, node)]
    policy = update_policy(draft.service.spec, is_rollback=True)
    replace_on_nodes(draft, {node.id: draft.service for node in nodes}, policy, aborted_ns)


def _active_nodes(draft: ServiceDraft) -> list[Node]:
    nodes = filter(is_schedulable, draft.nodes.values())
    return sorted(nodes, key=lambda node: (node.description.Hostname, node.id))


def _choose_nodes(draft: ServiceDraft, rollout: Rollout, stable: Service) -> set[str]:
    """Return the ids of the nodes that should run the new version."""
    nodes = rollout_nodes(draft.service, draft.nodes.values())
    updated = {node.id for node in nodes if _has_new_version(draft, rollout, node)}
    # If only the placement changes, a task of either spec is a new one on a node that suits both.
    sample = sample_task(stable)
    unchanged = {
        node.id
        for node in nodes
        if meets_constraints(stable, node)
        and is_canary_task(draft.service, stable.spec, sample, node)
    }
    count = desired_canaries(rollout, len(nodes))
    if not count or is_paused_manually(rollout) or is_kept_for_inspection(rollout):
        return updated | unchanged
    # A node that only the new constraints admit has no old task to lose.
    nodes.sort(key=lambda node: (node.id not in updated, meets_constraints(stable, node)))
    chosen = {node.id for node in nodes[:count]}
    # After a node's return there are too many. The surplus goes back once the others run.
    are_running = all(_runs_new_version(draft, node_id) for node_id in chosen)
    return chosen | unchanged | (set() if are_running else updated)


def _has_new_version(draft: ServiceDraft, rollout: Rollout, node: Node) -> bool:
    """Return whether a node has a new task, or had one in this attempt that finished for good."""
    _, new = draft.split_by_side(draft.slots().get(node.id, []))
    if any(map(draft.is_runnable, new)):
        return True
    is_recent = bool(new) and new[-1].ended_ns >= rollout.attempt_started_ns
    return is_recent and is_finished(new[-1], draft.now_ns)


def _runs_new_version(draft: ServiceDraft, node_id: str) -> bool:
    _, new = draft.split_by_side(draft.slots().get(node_id, []))
    return any(draft.is_runnable(task) and task.status.State is TaskState.RUNNING for task in new)
