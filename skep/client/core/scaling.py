"""Judge from a service's tasks whether a change of its replicas has taken effect."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence, Set

from msgspec import Struct

from skep.api.types.tasks import Task, TaskState

MAX_FAILURES = 3
"""A slot whose tasks fail this often ends the wait, as it ends a deploy."""


class ScaleProgress(Struct, frozen=True, kw_only=True):
    """The state of a scaled service.

    ready_ids:  the tasks that run or, for a job, have completed.
    failure:    why the service will not reach its count.
    obstacle:   why a slot has no task now. It may pass, as when a node frees its resources.
    """

    ready_ids: frozenset[str]
    ready: int
    is_reached: bool
    failure: str = ""
    obstacle: str = ""


def assess_scaling(
    tasks: Sequence[Task], count: int, ended_ids: Set[str], *, is_job: bool
) -> ScaleProgress:
    """Assess the tasks of a service, or of one run of a job.

    ended_ids: the tasks that had ended before the change, whose failures do not count.
    """
    goal = TaskState.COMPLETE if is_job else TaskState.RUNNING
    ready = [t for t in tasks if t.Status.State is goal and (is_job or t.DesiredState is goal)]
    active = [
        task
        for task in tasks
        if task.DesiredState <= TaskState.COMPLETE and task.Status.State <= TaskState.RUNNING
    ]
    ready_slots = {task.Slot for task in ready}
    is_starting = any(task.Slot not in ready_slots for task in active)
    failures = sorted(
        (task for task in tasks if task.ID not in ended_ids and _has_failed(task, is_job)),
        key=lambda task: task.CreatedAt,
    )
    counts = Counter(task.Slot for task in failures)
    repeated = [task for task in failures if counts[task.Slot] >= MAX_FAILURES]
    live_slots = ready_slots | {task.Slot for task in active}
    obstacles = [
        *(t.Status.Err for t in active if t.Status.State is TaskState.PENDING and t.Status.Err),
        *(
            f"a task has ended, and is not restarted: {_get_error(task)}"
            for task in reversed(tasks)
            if _has_failed(task, is_job) and task.Slot not in live_slots and len(live_slots) < count
        ),
    ]
    return ScaleProgress(
        ready_ids=frozenset(task.ID for task in ready),
        ready=len(ready_slots),
        is_reached=len(ready_slots) == count and not is_starting,
        failure=f"its tasks keep failing: {_get_error(repeated[-1])}" if repeated else "",
        obstacle=next(iter(obstacles), ""),
    )


def _has_failed(task: Task, is_job: bool) -> bool:
    state = task.Status.State
    has_exited = state is TaskState.COMPLETE and not is_job
    is_removed = task.DesiredState is TaskState.REMOVE
    return not is_removed and (has_exited or state in (TaskState.FAILED, TaskState.REJECTED))


def _get_error(task: Task) -> str:
    return task.Status.Err or "the container exited with 0"
