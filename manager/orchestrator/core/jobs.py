"""Replicated and global jobs: tasks that run to completion.

Every change of the spec starts a new run; completed tasks of earlier runs do not count.
"""

from __future__ import annotations

from manager.orchestrator.core.actions import DeleteTask
from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.global_ import meets_constraints
from manager.orchestrator.core.restart import is_finished
from manager.state.queries.node_status import is_schedulable
from skep.api.types.nodes import NodeState
from skep.api.types.tasks import TaskState


def stop_old_runs(draft: ServiceDraft) -> None:
    """Stop the tasks of earlier runs. Tasks that have ended are kept, for their logs."""
    assert draft.service.job is not None
    for task in draft.tasks:
        if task.job_iteration == draft.service.job.iteration:
            continue
        has_ended = task.status.State > TaskState.RUNNING
        desired = TaskState.SHUTDOWN if has_ended else TaskState.REMOVE
        if task.desired_state < desired:
            draft.set_desired_state(task, desired)


def delete_unstarted_tasks(draft: ServiceDraft) -> None:
    """Delete the tasks that are given up on an absent node before they were allowed to start.

    Once stored as stopping, they would look like attempts that may run (exclusive_jobs.py).
    A task with cluster volumes stays, since its node must release them.
    """
    held_ids = {task.id for task in draft.view.tasks if task.desired_state is TaskState.READY}
    for task in draft.tasks:
        is_given_up = task.id in held_ids and draft.may_still_be_running(task) and not task.volumes
        if is_given_up and draft.nodes[task.node_id].status.State != NodeState.READY:
            draft.add_action(DeleteTask(task.id))


def reconcile_replicated_job(draft: ServiceDraft) -> None:
    """Create up to `MaxConcurrent` active tasks, until `TotalCompletions` is reached."""
    mode = draft.service.spec.Mode.ReplicatedJob
    assert mode is not None
    assert draft.service.job is not None
    max_concurrent = 1 if mode.MaxConcurrent is None else mode.MaxConcurrent
    total = max_concurrent if mode.TotalCompletions is None else mode.TotalCompletions
    tasks = [task for task in draft.tasks if task.job_iteration == draft.service.job.iteration]
    used_slots = {task.slot for task in tasks}
    active_count = sum(draft.is_runnable(t) and t.status.State <= TaskState.RUNNING for t in tasks)
    free_slots = (slot for slot in range(1, total + 1) if slot not in used_slots)
    for slot, _ in zip(free_slots, range(max_concurrent - active_count), strict=False):
        draft.create(draft.target_state, slot=slot)


def reconcile_global_job(draft: ServiceDraft) -> None:
    """Create a task on each eligible node that has no active or finished task in this run.

    A node that was down, drained or paused gets a new task, unless the restart policy forbids it.
    """
    assert draft.service.job is not None
    iteration, slots = draft.service.job.iteration, draft.slots()
    for node in draft.nodes.values():
        tasks = [task for task in slots.get(node.id, []) if task.job_iteration == iteration]
        if any(draft.is_runnable(task) or is_finished(task, draft.now_ns) for task in tasks):
            continue
        if is_schedulable(node) and meets_constraints(draft.service, node):
            draft.create(draft.initial_state(tasks), node_id=node.id)
