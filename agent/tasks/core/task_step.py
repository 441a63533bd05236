r"""The task state machine: choose the agent's next step from the observed and desired states.

    state \ desired    … ready      … complete   shutdown …
    new … assigned     accept       accept       shut down
    accepted           to prepare   to prepare   shut down
    preparing          prepare      prepare      shut down
    ready              nothing      to start     shut down
    starting           start        start        shut down
    running            wait         wait         shut down
    complete …         nothing      nothing      nothing

A task whose desired state is READY or earlier is prepared, and then waits for its restart delay.

"to prepare" and "to start" only advance the state, to PREPARING and STARTING.
The observed state only moves forward. A failed step ends the task: as REJECTED before the state
STARTING, and as FAILED from then on.
"""

from __future__ import annotations

from enum import Enum, auto

from msgspec import Struct

from skep.api.types.tasks import TaskState


class ControllerCall(Enum):
    """A call to the task's controller."""

    TRANSITION = auto()  # only the state changes
    PREPARE = auto()
    START = auto()
    WAIT = auto()
    SHUT_DOWN = auto()


class TaskStep(Struct, frozen=True):
    """A controller call, with the task's new state and status message if the call succeeds."""

    call: ControllerCall
    state: TaskState
    message: str


_ACCEPT = TaskStep(ControllerCall.TRANSITION, TaskState.ACCEPTED, "accepted")
_SHUT_DOWN = TaskStep(ControllerCall.SHUT_DOWN, TaskState.SHUTDOWN, "shutdown")
_STEP_BY_STATE = {
    TaskState.NEW: _ACCEPT,
    TaskState.PENDING: _ACCEPT,
    TaskState.ASSIGNED: _ACCEPT,
    TaskState.ACCEPTED: TaskStep(ControllerCall.TRANSITION, TaskState.PREPARING, "preparing"),
    TaskState.PREPARING: TaskStep(ControllerCall.PREPARE, TaskState.READY, "prepared"),
    TaskState.READY: TaskStep(ControllerCall.TRANSITION, TaskState.STARTING, "starting"),
    TaskState.STARTING: TaskStep(ControllerCall.START, TaskState.RUNNING, "started"),
    TaskState.RUNNING: TaskStep(ControllerCall.WAIT, TaskState.COMPLETE, "finished"),
}


def next_step(state: TaskState, desired_state: TaskState) -> TaskStep | None:
    """Return the next step for a task in this state; None if there is none."""
    if is_terminal(state) or (state is TaskState.READY and desired_state <= TaskState.READY):
        return None
    return _SHUT_DOWN if should_stop(desired_state) else _STEP_BY_STATE[state]


def should_stop(desired_state: TaskState) -> bool:
    """Return whether a task must shut down.

    Job tasks have the desired state COMPLETE, which means that they should run to completion.
    """
    return desired_state > TaskState.COMPLETE


def get_failure_state(state: TaskState) -> TaskState:
    """Return a task's final state after a step from `state` has failed."""
    return TaskState.REJECTED if state < TaskState.STARTING else TaskState.FAILED


def is_terminal(state: TaskState) -> bool:
    """Return whether a task in this state has ended."""
    return state >= TaskState.COMPLETE
