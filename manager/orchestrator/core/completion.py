"""The `skep.may-exit` label, which lets the tasks of a non-job service run to completion."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.state.objects.node import Node
from manager.state.objects.task import Task
from skep.api.labels.table.services import MAY_EXIT
from skep.api.types.tasks import NODE_RESTARTED, RestartCondition, TaskState, TaskStatus
from skep.api.wire_version import supported_version
from skep.process.times import SECOND_NS

_MIN_SHUTDOWN_REPORT_VERSION: Final = 3
_RECONNECT_WINDOW_NS: Final = 30 * SECOND_NS


def has_completed(task: Task) -> bool:
    """Return whether a task has completed as intended, so its exit is not a failure."""
    policy = task.spec.RestartPolicy
    return (
        task.status.State is TaskState.COMPLETE
        and MAY_EXIT.read(task.service_labels)
        and policy is not None
        and policy.Condition in (RestartCondition.NONE, RestartCondition.ON_FAILURE)
    )


def reclassify_completion(
    task: Task, status: TaskStatus, node: Node | None, *, connected_ns: int, now_ns: int
) -> TaskStatus:
    """Change an older node's COMPLETE status to FAILED if a node shutdown may have caused it.

    A server exits with 0 when its node shuts down, but must be restarted. Nodes up to release 0.3.0
    do not report the cause, so an exit reported just after reconnecting is treated as a shutdown.
    """
    if (
        status.State is TaskState.COMPLETE
        and MAY_EXIT.read(task.service_labels)
        and task.status.State is TaskState.RUNNING
        and task.running_ns < connected_ns
        and now_ns - connected_ns < _RECONNECT_WINDOW_NS
        and node is not None
        and supported_version(node.description) < _MIN_SHUTDOWN_REPORT_VERSION
    ):
        return replace(status, State=TaskState.FAILED, Err=f"task: {NODE_RESTARTED}")
    return status
