"""The task state machine: states, their order, and the managers' timestamps.

Managers set the desired state, and agents report the observed state; both only move forward,
independently. An agent may skip states, since it reports in batches. Reports for a task in a
terminal state are ignored.

    new -> pending -> assigned -> accepted -> preparing -> ready -> starting -> running
                          |            (any of them)                                |
                          +---------> complete shutdown failed rejected orphaned <--+
"""

from __future__ import annotations

from msgspec.structs import replace

from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up
from skep.api.types.tasks import TaskState, TaskStatus
from skep.process.times import to_api_time

_REJECTED_MESSAGE = "task rejected by constraint enforcer"
_TERMINAL = frozenset(
    (
        TaskState.COMPLETE,
        TaskState.SHUTDOWN,
        TaskState.FAILED,
        TaskState.REJECTED,
        TaskState.ORPHANED,
    )
)
_ASSIGNED_STATES = (
    TaskState.ASSIGNED,
    TaskState.ACCEPTED,
    TaskState.PREPARING,
    TaskState.READY,
    TaskState.STARTING,
    TaskState.RUNNING,
)

TRANSITIONS: dict[TaskState, frozenset[TaskState]] = {
    TaskState.NEW: frozenset((TaskState.PENDING, TaskState.REJECTED)),
    TaskState.PENDING: frozenset((TaskState.ASSIGNED, TaskState.REJECTED)),
    **{
        state: frozenset(_ASSIGNED_STATES[index + 1 :]) | _TERMINAL
        for index, state in enumerate(_ASSIGNED_STATES)
    },
    **{state: frozenset() for state in (*_TERMINAL, TaskState.REMOVE)},
}
"""The states that may follow each state. REMOVE is only a desired state."""


def apply_status(task: Task, status: TaskStatus, now_ns: int) -> Task:
    """Return the task with its reported status; the same object if nothing changes.

    `now_ns` is the leader's time. It is recorded when the task starts running and when it ends.
    """
    before, after = task.status.State, status.State
    if after is before and before not in _TERMINAL:
        return task if status == task.status else replace(task, status=status)
    if after not in TRANSITIONS[before]:
        return task
    running_ns = now_ns if after is TaskState.RUNNING else task.running_ns
    ended_ns = now_ns if after in _TERMINAL else 0
    return replace(task, status=status, running_ns=running_ns, ended_ns=ended_ns)


def is_terminal(state: TaskState) -> bool:
    """Return whether a state is terminal: the task has ended."""
    return state in _TERMINAL


def is_refused_by_scheduler(task: Task) -> bool:
    """Return whether the scheduler has found no node for a task."""
    return task.status.State is TaskState.PENDING and bool(task.status.Err)


def reject_task(tx: Transaction, task_id: str, reason: str) -> None:
    """Mark a task as rejected, unless it has ended."""
    task, now_ns = tx.tasks.get(task_id), tx.now_ns
    if task is None or task.status.State > TaskState.RUNNING:
        return
    status = TaskStatus(
        Timestamp=to_api_time(now_ns),
        State=TaskState.REJECTED,
        Message=_REJECTED_MESSAGE,
        Err=reason,
        ContainerStatus=task.status.ContainerStatus,
    )
    tx.tasks.update(apply_status(task, status, now_ns))


def counts_as_running(task: Task, node: Node | None) -> bool:
    """Return whether a task is running as desired, on a node that is up."""
    is_desired = task.desired_state <= TaskState.COMPLETE
    return is_desired and task.status.State is TaskState.RUNNING and is_up(node)


def counts_as_desired(task: Task) -> bool:
    """Return whether a global service's task should run, or a global job's task is unfinished."""
    if task.job_iteration is None:
        return task.desired_state is TaskState.RUNNING
    return task.desired_state is TaskState.COMPLETE and task.status.State is not TaskState.COMPLETE


def is_active(task: Task) -> bool:
    """Return whether a task should run, and has not ended."""
    return task.desired_state <= TaskState.COMPLETE and task.status.State <= TaskState.RUNNING


def is_active_on_node(task: Task) -> bool:
    """Return whether a task occupies its node, and is not about to stop."""
    return is_active(task) and task.status.State >= TaskState.ASSIGNED


def keeps_running(task: Task) -> bool:
    """Return whether a task is running and has not been told to stop."""
    return task.status.State is TaskState.RUNNING and task.desired_state <= TaskState.RUNNING
