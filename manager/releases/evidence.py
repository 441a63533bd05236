"""The evidence about one service of a release: its failed tasks, its ports and its requests."""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum

from msgspec import Struct
from msgspec.structs import replace


class FailureKind(Enum):
    """How a task has ended while it should run. The values are the manual's words."""

    CRASH = "crashes"
    """It exited with an error, was killed, or was stopped as unhealthy or not ready."""
    REJECTION = "rejected tasks"
    EXIT = "exits with 0"


class Excuse(Enum):
    """Why a failure may not be the release's fault. The values are the manual's words."""

    NODE = "a node's restart, loss or change"
    FULL_DISK = "a full disk"
    KNOWN = "a crash loop from before the deploy"
    OLD_TASK = "a task from before the deploy"
    OUTAGE = "an outage of another service of the stack"
    LOCKOUT = "a database's new password, which the task's replacement has"
    AGE = "more than an hour ago"
    AFTER_MONITOR = "after the monitor period"


class TaskFailure(Struct, frozen=True, kw_only=True):
    """The end of a task, or a series of crashes whose count a live task has inherited.

    task:           the name by which a message refers to the task.
    run_ns:         how long the task ran; for a series, the longest run.
    is_final:       the restart policy allows no replacement.
    is_fast_loop:   it is the third early exit in a row, or the third attempt of a job.
    is_slow_loop:   it is a series of three or more crashes, which the live task has not outlasted.
    excuses:        those that apply regardless of the time.
    """

    task: str = ""
    kind: FailureKind = FailureKind.CRASH
    error: str = ""
    count: int = 1
    first_ns: int
    last_ns: int
    run_ns: int = 0
    is_final: bool = False
    is_out_of_memory: bool = False
    is_fast_loop: bool = False
    is_slow_loop: bool = False
    excuses: frozenset[Excuse] = frozenset()

    def since(self, time_ns: int) -> TaskFailure | None:
        """Return the part from a time on. Of a series, only the last crash has a known time."""
        if self.first_ns >= time_ns:
            return self
        if self.last_ns < time_ns:
            return None
        return replace(self, count=1, first_ns=self.last_ns, is_slow_loop=False)


class SlotRecord(Struct, frozen=True):
    """The failures of one slot: the ended tasks, oldest first, and then any inherited series.

    ready_ns:  since when the slot's present task has run; 0 if none runs.
    """

    key: int | str
    failures: tuple[TaskFailure, ...]
    ready_ns: int = 0


class PortFault(Struct, frozen=True, kw_only=True):
    """A new task that clients cannot reach.

    is_proven:  it listens on a wrong address. Otherwise, it may still be starting.
    due_ns:     when a proven fault fails, and any other is no longer awaited; 0 for never.
    """

    message: str
    is_proven: bool
    due_ns: int = 0


class RequestErrors(Struct, frozen=True, kw_only=True):
    """Failing requests. They count from `since_ns`, when their last excuse ended."""

    message: str
    since_ns: int = 0
    last_ns: int


class ReleaseEvidence(Struct, frozen=True, kw_only=True):
    """The state of one service at `now_ns`, with the settings of its `update_config`.

    slot_count:      the slots of which `max_failure_ratio` is a share.
    outage_end_ns:   since when the stack's other services have been available.
    errors_due_ns:   until when errors of requests may exist, but not be known yet.
    """

    now_ns: int
    slot_count: int = 0
    max_failure_ratio: float = 0
    monitor_ns: int = 0
    slots: tuple[SlotRecord, ...] = ()
    outage_end_ns: int = 0
    ports: tuple[PortFault, ...] = ()
    errors: RequestErrors | None = None
    errors_due_ns: int = 0


def merge_failures(failures: Iterable[TaskFailure]) -> TaskFailure:
    """Return a slot's failures as one series, with the details of the last.

    An inherited series overlaps the ended tasks, and counts only if it remembers more of them.
    """
    merged, *later = failures
    for failure in later:
        if failure.first_ns > merged.last_ns:
            merged = replace(failure, count=merged.count + failure.count, first_ns=merged.first_ns)
        elif failure.count > merged.count:
            merged = failure
    return merged
