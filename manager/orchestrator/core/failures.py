"""Turn a service's tasks into the judge's evidence: the failures of each slot, with excuses."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final

from msgspec import Struct

from manager.orchestrator.core.crash_loops import (
    MAX_CRASHES,
    find_slow_loop,
    has_outlasted,
    summarize_error,
)
from manager.orchestrator.core.draft import get_slot_key
from manager.orchestrator.core.omitted_slots import SlotKey
from manager.orchestrator.core.reload_progress import get_ready_ns
from manager.orchestrator.core.restart import is_finished
from manager.releases.evidence import Excuse, FailureKind, SlotRecord, TaskFailure
from manager.state.objects.task import CrashCount, Task
from skep.api.reasons.tasks import TaskReason, parse_task_error
from skep.api.types.tasks import TaskState

_KINDS: Final = {
    TaskState.FAILED: FailureKind.CRASH,
    TaskState.REJECTED: FailureKind.REJECTION,
    TaskState.COMPLETE: FailureKind.EXIT,
}


class ReleaseContext(Struct, frozen=True, kw_only=True):
    """The facts about a release that decide which failures are its own.

    since_ns:        when it began.
    progress_ns:     when it last made progress. An earlier loop may be due to a missing dependency.
    known_errors:    the errors with which the service kept crashing before it.
    locked_out_ids:  the tasks whose password a rotation has replaced in their database.
    """

    since_ns: int
    progress_ns: int = 0
    known_errors: Collection[str] = ()
    locked_out_ids: Collection[str] = ()


def record_slots(
    tasks: Iterable[Task],
    context: ReleaseContext,
    now_ns: int,
    is_judged: Callable[[Task], bool] = lambda _: True,
) -> tuple[SlotRecord, ...]:
    """Return a record for each slot in which a judged task has failed. Pass whole slots."""
    records = []
    for key, slot in _group_by_slot(tasks).items():
        judged = [*filter(is_judged, slot)]
        ended = [task for task in judged if has_exited_since(task, context.since_ns)]
        ended.sort(key=lambda task: task.ended_ns)
        failures = [_record_exit(task, slot, context) for task in ended]
        # The inherited counts matter if `--task-history-limit` leaves too few failed tasks.
        live = [task for task in judged if task.desired_state <= TaskState.COMPLETE]
        series = (_record_series(t, t.crashes, context, now_ns) for t in live if t.crashes)
        failures += filter(None, (failure.since(context.since_ns) for failure in series))
        running = (task for task in live if task.status.State is TaskState.RUNNING)
        if failures:
            ready_ns = max(map(get_ready_ns, running), default=0)
            records.append(SlotRecord(key, tuple(failures), ready_ns))
    return tuple(records)


def shows_failure(task: Task, since_ns: int) -> bool:
    """Return whether a task, or one whose count it has inherited, has failed since a time."""
    has_inherited = task.crashes is not None and task.crashes.last_ns >= since_ns
    return has_inherited or has_exited_since(task, since_ns)


def has_exited_since(task: Task, since_ns: int) -> bool:
    """Return whether a task has ended since a time, although it should still run."""
    return (
        task.status.State in _KINDS
        and task.ended_ns >= since_ns
        and not (task.status.State is TaskState.COMPLETE and is_finished(task, task.ended_ns))
    )


def find_failed_tasks(tasks: Collection[Task]) -> list[Task]:
    """Return the tasks that have crashed or were rejected, unless their node was the cause."""
    slots = _group_by_slot(tasks)
    return [
        task
        for task in tasks
        if task.status.State in (TaskState.FAILED, TaskState.REJECTED)
        and not (died_with_node(task) or _was_replaced(task, slots[get_slot_key(task)]))
    ]


def died_with_node(task: Task) -> bool:
    """Return whether a task ended while the daemon on its node was down."""
    return task.status.State is TaskState.FAILED and TaskReason.NODE_RESTARTED in task.reasons


def get_error(task: Task) -> str:
    """Return the reason that a task ended."""
    if task.status.State is TaskState.COMPLETE:
        return "the container exited with 0"
    message = "" if task.status.State is TaskState.FAILED else task.status.Message
    return task.status.Err or message or task.status.State.value


def _group_by_slot(tasks: Iterable[Task]) -> dict[SlotKey, list[Task]]:
    slots = defaultdict(list)
    for task in tasks:
        slots[get_slot_key(task)].append(task)
    return slots


def _record_exit(task: Task, slot: Sequence[Task], context: ReleaseContext) -> TaskFailure:
    is_job, is_final = task.job_iteration is not None, is_finished(task, task.ended_ns)
    excuses = _list_excuses(task, summarize_error(task), task.reasons, context)
    if died_with_node(task) or _was_replaced(task, slot):
        excuses.add(Excuse.NODE)
    if task.running_ns < context.since_ns:
        excuses.add(Excuse.OLD_TASK)
    earlier_count = task.attempt if is_job else task.consecutive_early_exits
    return TaskFailure(
        task=task.name,
        kind=_KINDS[task.status.State],
        error=get_error(task),
        first_ns=task.ended_ns,
        last_ns=task.ended_ns,
        run_ns=task.ended_ns - task.running_ns if task.running_ns else 0,
        is_final=is_final,
        is_out_of_memory=TaskReason.OUT_OF_MEMORY in task.reasons,
        is_fast_loop=earlier_count + 1 >= MAX_CRASHES and task.ended_ns > context.progress_ns,
        # Whatever ended a job's last attempt, its work is not done.
        excuses=frozenset(() if is_job and is_final else excuses),
    )


def _record_series(
    task: Task, crashes: CrashCount, context: ReleaseContext, now_ns: int
) -> TaskFailure:
    reasons = parse_task_error(crashes.error)
    excuses = _list_excuses(task, crashes.error, reasons, context)
    if crashes.count == 1 or crashes.first_ns < context.since_ns:
        excuses.add(Excuse.OLD_TASK)  # the count does not say when its first task started
    return TaskFailure(
        task=task.slot_name,
        error=crashes.error,
        count=crashes.count,
        first_ns=crashes.first_ns,
        last_ns=crashes.last_ns,
        run_ns=crashes.longest_run_ns,
        is_out_of_memory=TaskReason.OUT_OF_MEMORY in reasons,
        is_slow_loop=find_slow_loop(task, now_ns) is not None
        and crashes.last_ns - crashes.longest_run_ns > context.progress_ns
        and not has_outlasted(task, crashes, now_ns),
        excuses=frozenset(excuses),
    )


def _list_excuses(
    task: Task, error: str, reasons: Collection[TaskReason], context: ReleaseContext
) -> set[Excuse]:
    applies = {
        Excuse.NODE: TaskReason.CONSTRAINTS_NOT_MET in reasons,
        Excuse.FULL_DISK: TaskReason.DISK_FULL in reasons,
        Excuse.KNOWN: error in context.known_errors,
        Excuse.LOCKOUT: task.id in context.locked_out_ids,
    }
    return {excuse for excuse, is_true in applies.items() if is_true}


def _was_replaced(task: Task, slot: Iterable[Task]) -> bool:
    """Return whether a task was replaced before it ended, as happens when its node is down."""
    return any(task.meta.created_ns < other.meta.created_ns < task.ended_ns for other in slot)
