"""Choose the slots by which a deploy assesses a replicated job, however large the job is.

A slot whose task has no error affects the assessment in only three ways: completed slots are
counted, the last of them is the latest progress, and the first starting slot is described.
"""

from __future__ import annotations

from enum import Enum, auto

from manager.orchestrator.core.reload_progress import get_ready_ns
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.task_groups import load_slots, summarize_slots
from skep.api.types.tasks import TaskState


class _SlotKind(Enum):
    STARTING = auto()
    COMPLETED = auto()
    OTHER = auto()


def sample_job_slots(view: View | Transaction, service: Service) -> tuple[list[Task] | None, int]:
    """Return the tasks to assess (None for all), and the number of completed slots left out."""
    if service.job is None or service.spec.Mode.ReplicatedJob is None:
        return None, 0
    with summarize_slots(view, service.id, _classify, service.job.iteration) as slots:
        starting, completed, others = (slots.get(kind, ()) for kind in _SlotKind)
        keys = [slot for _, _, slot in (*starting[:1], *completed[-1:], *others)]
        return load_slots(view, service.id, keys), max(len(completed) - 1, 0)


def get_progress_ns(task: Task) -> int:
    """Return when a task succeeded, if that counts as progress of its deploy; else 0."""
    # Only first attempts count as progress, or a crash loop would extend the deadline forever.
    return max(get_ready_ns(task), task.ended_ns) if task.reload or not task.attempt else 0


def _classify(tasks: list[Task], iteration: int) -> tuple[_SlotKind, tuple[int, str, int]] | None:
    kept = [t for t in tasks if t.job_iteration == iteration and t.desired_state < TaskState.REMOVE]
    if not kept:
        return None
    order = min((task.meta.created_ns, task.id, task.slot) for task in kept)
    match [task for task in kept if task.desired_state <= TaskState.COMPLETE]:
        case [task] if not task.status.Err and not task.reasons:
            if task.status.State < TaskState.RUNNING:
                return _SlotKind.STARTING, order
            if task.status.State is TaskState.RUNNING:
                return None
            if task.status.State is TaskState.COMPLETE:
                return _SlotKind.COMPLETED, (get_progress_ns(task), task.id, task.slot)
    return _SlotKind.OTHER, order
