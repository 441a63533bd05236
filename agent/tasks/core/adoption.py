"""Derive the first status of a task that the node has no record of, as after a power cut."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from agent.tasks.core.task_step import is_terminal
from skep.api.types.tasks import (
    PASSWORD_PENDING,
    PASSWORD_REFUSED,
    UNHEALTHY,
    TaskState,
    TaskStatus,
)

_RUNNER_ERRORS: Final = frozenset({UNHEALTHY, PASSWORD_PENDING, PASSWORD_REFUSED})


def adopt_status(status: TaskStatus) -> TaskStatus:
    """Return the managers' copy of a status, without the parts that a runner does not maintain.

    Nothing would ever clear another error, such as a manager's reason for a wait.
    """
    keeps_error = is_terminal(status.State) or status.Err in _RUNNER_ERRORS
    return replace(
        status,
        State=max(status.State, TaskState.ASSIGNED),
        Err=status.Err if keeps_error else "",
        Replication=None,
    )
