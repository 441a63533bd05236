"""Create a rollout's new tasks, each beside the old one in its slot."""

from __future__ import annotations

from manager.core.objects.task import Task
from manager.core.orchestrator.draft import ServiceDraft, slot_order
from manager.core.orchestrator.replicated import is_filled, replicas_of
from manager.core.orchestrator.restart import is_finished
from manager.core.rollout.machine import desired_canaries


def roll_out(draft: ServiceDraft) -> None:
    """Create as many new tasks as the rollout needs, in the lowest slots; keep the old ones.

    Slots that already have a new task count first.
    """
    rollout = draft.view.rollout
    assert rollout is not None, "a service that has two sides has a rollout"
    slots = {key: tasks for key, tasks in draft.slots().items() if is_filled(draft, tasks)}
    count = desired_canaries(rollout, replicas_of(draft.service.spec))
    order = sorted(slots, key=lambda key: (not draft.has_canary(slots[key]), slot_order(key)))
    for key in order[:count]:
        _, new = draft.split_by_side(slots[key])
        is_present = any(map(draft.is_runnable, new))
        if not is_present and not (new and _is_done(draft, new[-1], rollout.attempt_started_ns)):
            draft.create(draft.target_state, slot=int(key), source=draft.service)


def _is_done(draft: ServiceDraft, task: Task, since_ns: int) -> bool:
    """Return whether a new task has finished for good; ignore tasks of earlier attempts."""
    return task.ended_ns >= since_ns and is_finished(task, draft.now_ns)
