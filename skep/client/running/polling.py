"""Poll a task's state across leader changes, and convert its final state to an exit code."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import TypeVar

from skep.api.errors import SkepError
from skep.api.reasons.tasks import TaskReason, parse_task_error
from skep.api.types.cluster.runs import RunTask
from skep.api.types.tasks import TaskState
from skep.client.exit_codes import ExitCode
from skep.client.output.terminal import print_error
from skep.client.waiting import is_transient

T = TypeVar("T")

REQUEST_TIMEOUT_S = 8.0
_MIN_PAUSE_S, _MAX_PAUSE_S = 0.02, 0.5
_MAX_OUTAGE_S = 60.0
# Tolerate placement errors briefly: nodes reconnect to a new leader, and stopping tasks free
# their resources, within seconds.
_PLACEMENT_ERROR_GRACE_S = 5.0
_MAX_PENDING_S = 60.0


def retry(request: Callable[[], T]) -> T:
    """Send an idempotent request, retrying on transient errors such as a missing leader."""
    deadline_s = time.monotonic() + _MAX_OUTAGE_S
    while True:
        try:
            return request()
        except SkepError as error:
            if not is_transient(error) or time.monotonic() > deadline_s:
                raise
        time.sleep(_MAX_PAUSE_S)


def poll(request: Callable[[], T]) -> Iterator[T]:
    """Poll forever with exponential backoff, yielding each response."""
    pause_s = _MIN_PAUSE_S
    while True:
        yield retry(request)
        time.sleep(pause_s)
        pause_s = min(pause_s * 1.3, _MAX_PAUSE_S)


class PlacementWatch:
    """Detects a task that no node accepts."""

    def __init__(self) -> None:
        self._since_s: dict[tuple[str, bool], float] = {}

    def find_problem(self, task: RunTask) -> str:
        """Return why a task is not starting, once it has been stuck for too long; else ""."""
        if task.State > TaskState.ASSIGNED and not (task.State is TaskState.READY and task.Err):
            return ""
        now_s = time.monotonic()
        waited_s = now_s - self._since_s.setdefault((task.ID, bool(task.Err)), now_s)
        if waited_s < (_PLACEMENT_ERROR_GRACE_S if task.Err else _MAX_PENDING_S):
            return ""
        return task.Err or f"it is still {task.State.value} after {_MAX_PENDING_S:g} s"


def report_exit_code(task: RunTask) -> int:
    """Return the exit code for a task that has ended; if it has none, print the reason."""
    if task.ExitCode is not None:
        return task.ExitCode
    print_error(f"skep run: {task.Name}: {task.Err or 'it was stopped'}")
    reasons = parse_task_error(task.Err)
    if TaskReason.COMMAND_NOT_STARTED not in reasons:
        return ExitCode.RUN_FAILED
    is_missing = TaskReason.COMMAND_NOT_FOUND in reasons
    return ExitCode.COMMAND_NOT_FOUND if is_missing else ExitCode.COMMAND_NOT_EXECUTABLE
