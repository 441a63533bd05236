"""Create the canary tasks for the rollout of a replicated service.

Each canary task shares a slot (the position of one replica) with a stable task.
"""

from __future__ import annotations

from manager.orchestrator.core.draft import ServiceDraft, slot_order
from manager.orchestrator.core.replicated import get_replicas, is_filled
from manager.orchestrator.core.restart import is_finished
from manager.state.objects.task import Task
from manager.state.queries.rollouts import desired_canaries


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
    """Return whether a slot's last canary task has ended since then, and will not be restarted."""
    return any(
        task.ended_ns >= since_ns and is_finished(task, draft.now_ns)
        for task in draft.canary_tasks(tasks)[-1:]
    )
