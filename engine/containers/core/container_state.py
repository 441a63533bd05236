"""The container state machine, and the status texts of `docker ps`.

An invalid transition raises an error with Docker's exact message, because scripts match on it.

Source:  Engine API 1.56, ContainerState.Status.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum

from msgspec import Struct
from msgspec.structs import replace

from skep.api.errors import Conflict, NotModified
from skep.process.times import SECOND_NS


class Status(StrEnum):
    """The status of a container in its lifecycle."""

    CREATED = "created"
    RUNNING = "running"
    PAUSED = "paused"
    RESTARTING = "restarting"
    REMOVING = "removing"
    EXITED = "exited"
    DEAD = "dead"


class LifecycleEvent(StrEnum):
    """An event in a container's lifecycle.

    start:     a start was requested.
    started:   the process has started.
    fail:      the process failed to start.
    exit:      the process has exited.
    back_off:  the process has exited and will be restarted.
    give_up:   the pending restart was cancelled.
    signal:    an operation that requires a running process was requested.
    """

    START = "start"
    STARTED = "started"
    FAIL = "fail"
    EXIT = "exit"
    BACK_OFF = "back_off"
    GIVE_UP = "give_up"
    SIGNAL = "signal"
    PAUSE = "pause"
    UNPAUSE = "unpause"
    REMOVE = "remove"
    REMOVE_FAILED = "remove_failed"


class LifecycleState(Struct, frozen=True, kw_only=True):
    """A container's state; times are nanoseconds since the epoch, or 0 if unset.

    `error` explains why the last start failed. `exit_code` is 128+n if signal n killed the process.
    """

    status: Status = Status.CREATED
    pid: int = 0
    exit_code: int = 0
    error: str = ""
    oom_killed: bool = False
    started_ns: int = 0
    finished_ns: int = 0

    @property
    def is_running(self) -> bool:
        """The `Running` field of inspect: a process exists, or a restart is pending."""
        return self.status in _RUNNING_STATUSES

    @property
    def has_process(self) -> bool:
        """Whether the container has a process, which may be paused."""
        return self.status in {Status.RUNNING, Status.PAUSED}


class NotRunning(Conflict):
    """The operation needs a running process."""

    def __init__(self, container_id: str) -> None:
        super().__init__(f"container {container_id} is not running")


class AlreadyStarted(NotModified):
    """The container is already running (HTTP 304)."""

    def __init__(self, container_id: str) -> None:
        super().__init__(f"container {container_id} is already running")


_RUNNING_STATUSES = frozenset({Status.RUNNING, Status.PAUSED, Status.RESTARTING})

TRANSITIONS: Mapping[tuple[Status, LifecycleEvent], Status] = {
    (Status.CREATED, LifecycleEvent.START): Status.CREATED,
    (Status.CREATED, LifecycleEvent.STARTED): Status.RUNNING,
    (Status.CREATED, LifecycleEvent.FAIL): Status.CREATED,
    (Status.CREATED, LifecycleEvent.REMOVE): Status.REMOVING,
    (Status.RUNNING, LifecycleEvent.EXIT): Status.EXITED,
    (Status.RUNNING, LifecycleEvent.BACK_OFF): Status.RESTARTING,
    (Status.RUNNING, LifecycleEvent.SIGNAL): Status.RUNNING,
    (Status.RUNNING, LifecycleEvent.PAUSE): Status.PAUSED,
    (Status.PAUSED, LifecycleEvent.EXIT): Status.EXITED,
    (Status.PAUSED, LifecycleEvent.BACK_OFF): Status.RESTARTING,
    (Status.PAUSED, LifecycleEvent.SIGNAL): Status.PAUSED,
    (Status.PAUSED, LifecycleEvent.UNPAUSE): Status.RUNNING,
    (Status.RESTARTING, LifecycleEvent.START): Status.RESTARTING,
    (Status.RESTARTING, LifecycleEvent.STARTED): Status.RUNNING,
    (Status.RESTARTING, LifecycleEvent.FAIL): Status.EXITED,
    (Status.RESTARTING, LifecycleEvent.GIVE_UP): Status.EXITED,
    (Status.EXITED, LifecycleEvent.START): Status.EXITED,
    (Status.EXITED, LifecycleEvent.STARTED): Status.RUNNING,
    (Status.EXITED, LifecycleEvent.FAIL): Status.EXITED,
    (Status.EXITED, LifecycleEvent.BACK_OFF): Status.RESTARTING,
    (Status.EXITED, LifecycleEvent.REMOVE): Status.REMOVING,
    (Status.REMOVING, LifecycleEvent.REMOVE_FAILED): Status.DEAD,
    (Status.DEAD, LifecycleEvent.REMOVE): Status.REMOVING,
}


def next_status(status: Status, event: LifecycleEvent, container_id: str) -> Status:
    """Return the next status. Errors: Conflict or NotModified with Docker's message."""
    target = TRANSITIONS.get((status, event))
    if target is None:
        raise transition_error(status, event, container_id)
    return target


def apply_event(
    state: LifecycleState, event: LifecycleEvent, container_id: str, **fields: object
) -> LifecycleState:
    """Return the state after the event, with `fields` replaced. Errors: as `next_status`."""
    return replace(state, status=next_status(state.status, event, container_id), **fields)


def transition_error(  # noqa: PLR0911  (one return per case)
    status: Status, event: LifecycleEvent, container_id: str
) -> Conflict | NotModified:
    """Return the error that explains why the event is impossible in this status."""
    match event, status:
        case LifecycleEvent.START, Status.RUNNING:
            return AlreadyStarted(container_id)
        case LifecycleEvent.START, Status.PAUSED:
            return Conflict("cannot start a paused container, try unpause instead")
        case LifecycleEvent.START, _:
            return Conflict("container is marked for removal and cannot be started")
        case LifecycleEvent.PAUSE, Status.PAUSED:
            return Conflict(f"container {container_id} is already paused")
        case LifecycleEvent.PAUSE, Status.RESTARTING:
            return Conflict(
                f"container {container_id} is restarting, wait until the container is running"
            )
        case LifecycleEvent.UNPAUSE, _:
            return Conflict(f"container {container_id} is not paused")
        case LifecycleEvent.REMOVE, Status.REMOVING:
            return Conflict(f"removal of container {container_id} is already in progress")
        case LifecycleEvent.REMOVE, Status.PAUSED:
            return Conflict("container is paused and must be unpaused first")
        case LifecycleEvent.REMOVE, _:
            return Conflict(
                f"container is {status}: stop the container before removing or force remove"
            )
        case _:
            return NotRunning(container_id)


def status_text(  # noqa: PLR0911  (one return per case)
    state: LifecycleState, health: str, now_ns: int
) -> str:
    """Return the STATUS column; `health` is "" for a container without a health check."""
    match state.status:
        case Status.RUNNING:
            up = f"Up {format_human_duration(now_ns - state.started_ns)}"
            if health in {"", "none"}:
                return up
            return f"{up} (health: starting)" if health == "starting" else f"{up} ({health})"
        case Status.PAUSED:
            return f"Up {format_human_duration(now_ns - state.started_ns)} (Paused)"
        case Status.RESTARTING:
            ago = format_human_duration(now_ns - state.finished_ns)
            return f"Restarting ({state.exit_code}) {ago} ago"
        case Status.REMOVING:
            return "Removal In Progress"
        case Status.DEAD:
            return "Dead"
        case Status.CREATED:
            return "Created"
        case Status.EXITED:
            ago = format_human_duration(now_ns - state.finished_ns)
            return f"Exited ({state.exit_code}) {ago} ago"


def format_human_duration(duration_ns: int) -> str:  # noqa: PLR0911  (one return per case)
    """Return a human-readable approximation of a duration, such as "5 minutes"."""
    seconds = max(duration_ns, 0) // SECOND_NS
    if seconds < 1:
        return "Less than a second"
    if seconds < 60:
        return "1 second" if seconds == 1 else f"{seconds} seconds"
    minutes = seconds // 60
    if minutes < 60:
        return "About a minute" if minutes == 1 else f"{minutes} minutes"
    hours = (seconds + 1800) // 3600  # rounded to the nearest hour, as in Docker
    if hours < 48:
        return "About an hour" if hours == 1 else f"{hours} hours"
    days = hours // 24
    if days < 14:
        return f"{days} days"
    if days < 60:
        return f"{days // 7} weeks"
    if days < 730:
        return f"{days // 30} months"
    return f"{days // 365} years"
