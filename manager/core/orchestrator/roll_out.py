"""Create the canary tasks for the rollout of a replicated service.

Each canary task shares a slot (the position of one replica) with a stable task.
"""

from __future__ import annotations

from manager.core.objects.task import Task
from manager.core.orchestrator.draft import ServiceDraft, slot_order
from manager.core.orchestrator.replicated import get_replicas, is_filled
from manager.core.orchestrator.restart import is_finished
from manager.core.rollout.machine import desired_canaries


def roll_out(draft: ServiceDraft) -> None:
    """Create the canary tasks that the rollout needs, and keep the stable tasks running.

    Slots that already have a canary are chosen first, then the lowest slots.
    """
    rollout = draft.view.rollout
    assert rollout is not None, "a service with a stable spec must have a rollout"
    slots = {key: tasks for key, tasks in draft.slots().items() if is_filled(draft, tasks)}
    count = desired_canaries(rollout, get_replicas(draft.service.spec))
    slot_keys = sorted(slots, key=lambda key: (not draft.has_canary(slots[key]), slot_order(key)))
    for key in slot_keys[:count]:
        canaries = draft.canary_tasks(slots[key])
        has_runnable_canary = any(map(draft.is_runnable, canaries))
        if not has_runnable_canary and not (
            canaries and _has_finished_in_attempt(draft, canaries[-1], rollout.attempt_started_ns)
        ):
            draft.create(draft.target_state, slot=int(key), version=draft.service)


def _has_finished_in_attempt(draft: ServiceDraft, task: Task, since_ns: int) -> bool:
    """Return whether a canary task ended in this attempt, and will not be restarted."""
    return task.ended_ns >= since_ns and is_finished(task, draft.now_ns)
