"""Count a slot's crashes. Each task inherits its predecessor's count, so no history is needed.

A task crashes if it fails while it should be running. Exit code 0, a shutdown and a node restart
do not count. The count resets once the slot has gone without a crash for `STABLE_NS`.
"""

from __future__ import annotations

from typing import Final

from manager.orchestrator.core.defaults import restart_policy
from manager.state.objects.task import Crash, CrashCause, CrashCount, Task
from skep.api.reasons.tasks import TaskReason
from skep.api.types.tasks import TaskSpec, TaskState
from skep.process.printable import sanitize_line
from skep.process.times import DAY_NS, MINUTE_NS, SECOND_NS

STABLE_NS: Final = 10 * MINUTE_NS
"""How long a slot must run without a crash before its earlier crashes are forgotten."""

MAX_CRASHES: Final = 3
"""The number of consecutive crashes that counts as a slow crash loop (see `is_in_slow_loop`)."""

CRASH_LOOP_EXITS: Final = 2
"""The number of consecutive early exits that counts as a crash loop."""
EARLY_EXIT_NS: Final = 10 * SECOND_NS
"""A task that ends within this time after its start counts as an early exit."""

RECENT_NS: Final = DAY_NS
"""How long a slot remembers its single crashes."""

_MAX_RECENT_CRASHES: Final = 8
_OUTLAST_FACTOR: Final = 3
_MAX_ERROR_LENGTH: Final = 200


def count_crashes(task: Task, spec: TaskSpec, now_ns: int) -> CrashCount | None:
    """Return the crash count that the replacement of `task` inherits. A new `spec` resets it."""
    if task.spec != spec:
        return None
    ended_ns = task.ended_ns or now_ns
    earlier = (
        task.crashes if task.crashes and ended_ns < _get_expiry_ns(task, task.crashes) else None
    )
    recent = [c for c in _get_recent(task) if ended_ns - c.time_ns < RECENT_NS]
    if task.status.State is not TaskState.FAILED or TaskReason.NODE_RESTARTED in task.reasons:
        return task.crashes if recent else earlier
    run_ns, cause = ended_ns - task.running_ns if task.running_ns else 0, _classify(task)
    if run_ns >= EARLY_EXIT_NS or cause is CrashCause.OUT_OF_MEMORY:
        recent.append(Crash(task.id, ended_ns, cause))
    return CrashCount(
        count=earlier.count + 1 if earlier else 1,
        first_ns=earlier.first_ns if earlier else ended_ns,
        last_ns=ended_ns,
        # The run before the first crash may have been long and healthy.
        longest_run_ns=max(earlier.longest_run_ns, run_ns) if earlier else 0,
        task_id=task.id,
        error=summarize_error(task),
        recent=tuple(recent[-_MAX_RECENT_CRASHES:]),
    )


def summarize_error(task: Task) -> str:
    """Return a failed task's error as `CrashCount.error` stores it, so that the two compare."""
    return shorten_error(task.status.Err or task.status.State.value)


def shorten_error(error: str) -> str:
    """Return an error as one line of the length that `CrashCount.error` stores."""
    return sanitize_line(error, _MAX_ERROR_LENGTH)


def _get_recent(task: Task) -> tuple[Crash, ...]:
    return task.crashes.recent if task.crashes else ()


def _classify(task: Task) -> CrashCause:
    if TaskReason.OUT_OF_MEMORY in task.reasons:
        return CrashCause.OUT_OF_MEMORY
    return CrashCause.UNHEALTHY if TaskReason.UNHEALTHY in task.reasons else CrashCause.EXIT


def has_recent_crashes(task: Task) -> bool:
    """Return whether a live task has inherited single crashes, which may have expired since."""
    is_live = task.desired_state <= TaskState.COMPLETE and task.status.State <= TaskState.RUNNING
    return is_live and bool(_get_recent(task))


def is_in_slow_loop(task: Task) -> bool:
    """Return whether a live task is in a slow crash loop: repeated crashes, not all early exits.

    Such a task looks healthy for a while. `consecutive_early_exits` detects fast crash loops.
    """
    crashes = task.crashes
    return (
        crashes is not None
        and crashes.count >= MAX_CRASHES
        and crashes.longest_run_ns >= EARLY_EXIT_NS
        and task.desired_state <= TaskState.COMPLETE
        and task.status.State is not TaskState.COMPLETE
    )


def find_slow_loop(task: Task, now_ns: int) -> CrashCount | None:
    """Return the crashes of a task's slow loop, unless the slot has been stable since."""
    crashes = task.crashes
    is_recent = crashes is not None and now_ns < _get_expiry_ns(task, crashes)
    return crashes if is_recent and is_in_slow_loop(task) else None


def has_outlasted(task: Task, crashes: CrashCount, now_ns: int) -> bool:
    """Return whether a task has run far longer than the tasks that crashed before it."""
    run_ns = now_ns - task.running_ns if task.running_ns else 0
    return run_ns > _OUTLAST_FACTOR * crashes.longest_run_ns


def _get_expiry_ns(task: Task, crashes: CrashCount) -> int:
    return crashes.last_ns + restart_policy(task.spec).delay_ns + STABLE_NS


def is_steady(task: Task, *, is_node_up: bool) -> bool:
    """Return whether a task is running on a node that is up, and is not in any crash loop."""
    is_crashing = task.consecutive_early_exits >= CRASH_LOOP_EXITS or is_in_slow_loop(task)
    return is_node_up and task.status.State is TaskState.RUNNING and not is_crashing
