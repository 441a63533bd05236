"""The life of a task: its states, their order, and the managers' time stamps.

Managers set the desired state, and agents report the observed state; both only move forward,
independently. An agent may skip states, since it reports in batches. Later reports of an ended task
change nothing.

    new -> pending -> assigned -> accepted -> preparing -> ready -> starting -> running
                          |            (any of them)                                |
                          +---------> complete shutdown failed rejected orphaned <--+
"""

from __future__ import annotations

from msgspec.structs import replace

from api.types.tasks import TaskState, TaskStatus
from manager.core.objects.task import Task

_S = TaskState
_ENDS = frozenset((_S.COMPLETE, _S.SHUTDOWN, _S.FAILED, _S.REJECTED, _S.ORPHANED))
_AT_WORK = (
    _S.ASSIGNED,
    _S.ACCEPTED,
    _S.PREPARING,
    _S.READY,
    _S.STARTING,
    _S.RUNNING,
)

TRANSITIONS: dict[TaskState, frozenset[TaskState]] = {
    _S.NEW: frozenset((_S.PENDING, _S.REJECTED)),
    _S.PENDING: frozenset((_S.ASSIGNED, _S.REJECTED)),
    **{state: frozenset(_AT_WORK[place + 1 :]) | _ENDS for place, state in enumerate(_AT_WORK)},
    **{state: frozenset() for state in (*_ENDS, _S.REMOVE)},
}
"""The states that may follow each state. REMOVE is only a desired state."""


def apply_status(task: Task, status: TaskStatus, now_ns: int) -> Task:
    """Return the task with its reported status; the same object if nothing changes.

    Units:   now_ns is the leader's time, which stamps the first report of running, and of the end.
    """
    before, after = task.status.State, status.State
    if after is before and before not in _ENDS:
        return task if status == task.status else replace(task, status=status)
    if after not in TRANSITIONS[before]:
        return task
    running_ns = now_ns if after is _S.RUNNING else task.running_ns
    ended_ns = now_ns if after in _ENDS else 0
    return replace(task, status=status, running_ns=running_ns, ended_ns=ended_ns)


def desire(task: Task, state: TaskState) -> Task:
    """Return the task with another desired state; the same object if a later one is set already."""
    return replace(task, desired_state=state) if task.desired_state < state else task


def is_terminal(state: TaskState) -> bool:
    """Return whether a task has ended."""
    return state in _ENDS
