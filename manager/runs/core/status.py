"""Describe a one-off task, or a task of a job's run, to the client."""

from __future__ import annotations

from manager.dispatcher.core.member_names import get_container_id
from manager.state.core.query import View
from manager.state.objects.task import Task
from skep.api.types.runs import RunTask
from skep.api.types.tasks import TaskState


def describe_task(view: View, task: Task) -> RunTask:
    """Return a task's state, and its exit code or the reason why it has none."""
    node, container = view.nodes.get(task.node_id), task.spec.ContainerSpec
    state, exit_code, error = task.status.State, _get_exit_code(task), task.status.Err
    if exit_code is None and task.one_off is not None and task.one_off.stop_reason:
        # A lost node never reports the end.
        state, error = max(state, TaskState.SHUTDOWN), task.one_off.stop_reason
    return RunTask(
        ID=task.id,
        Name=task.name,
        Node="" if node is None else node.display_name,
        State=state,
        ContainerID=get_container_id(task),
        Tty=container is not None and container.TTY,
        ExitCode=exit_code,
        Err=error,
    )


def _get_exit_code(task: Task) -> int | None:
    container = task.status.ContainerStatus
    if task.status.State is TaskState.COMPLETE:
        return 0
    if task.status.State is TaskState.FAILED and container is not None:
        return container.ExitCode or None  # a container that could not start has 0
    return None
