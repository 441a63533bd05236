"""List the tasks that have failed during a deploy, and describe their errors."""

from __future__ import annotations

from typing import Final

from manager.dispatcher.core.member_names import get_container_id
from manager.orchestrator.core.restart import is_finished
from manager.rollouts.core.failures import died_with_node
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.objects.task import Task
from manager.state.queries.node_status import get_node_name
from manager.state.queries.task_groups import select_tasks
from skep.api.reasons.tasks import TaskReason
from skep.api.types.tasks import TaskState
from skep.process.printable import sanitize_line

_MAX_ERRORS: Final = 3

_EXITED_STATES: Final = (TaskState.COMPLETE, TaskState.FAILED, TaskState.REJECTED)


def list_failures(
    view: View | Transaction, revision: StackRevision, service: Service
) -> list[Task]:
    """Return the tasks that exited unexpectedly during the deploy, newest first."""
    failures = [
        task
        for task in select_tasks(view, service.id, _has_exited_since, revision.meta.created_ns)
        if not died_with_node(task) or (service.job and is_finished(task, task.ended_ns))
    ]
    return sorted(failures, key=lambda task: -task.ended_ns)


def _has_exited_since(task: Task, since_ns: int) -> bool:
    return (
        task.status.State in _EXITED_STATES
        and task.ended_ns >= since_ns
        and not (task.status.State is TaskState.COMPLETE and is_finished(task, task.ended_ns))
    )


def describe_errors(view: View | Transaction, failures: list[Task]) -> tuple[str, ...]:
    """Return one line for each distinct error."""
    by_error = {get_error(task): task for task in reversed(failures)}
    lines = [
        sanitize_line(f"{_describe_task(view, task)}: {error}") for error, task in by_error.items()
    ]
    return tuple(lines[-_MAX_ERRORS:])


def _describe_task(view: View | Transaction, task: Task) -> str:
    """Return a task's name, and its node if a full disk has left it without a container.

    The revision's `failed_tasks` name the node of a task that has a container.
    """
    if TaskReason.DISK_FULL in task.reasons and not get_container_id(task):
        return f"{task.name} on {get_node_name(view, task.node_id)}"
    return task.name


def get_error(task: Task) -> str:
    """Return the reason that a task ended."""
    if task.status.State is TaskState.COMPLETE:
        return "the container exited with 0"
    return task.status.Err or task.status.Message or task.status.State.value
