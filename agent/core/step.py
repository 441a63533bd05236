r"""The task state machine: the agent's next step, from the observed and the desired state.

    state \ intent      HOLD         RUN          STOP
    new … assigned     accept       accept       shut down
    accepted           to prepare   to prepare   shut down
    preparing          prepare      prepare      shut down
    ready              nothing      to start     shut down
    starting           start        start        shut down
    running            wait         wait         shut down
    complete …         nothing      nothing      nothing

The intent is the desired state, simplified; HOLD means "prepare, but do not start yet".

"to prepare" and "to start" only advance the state, to PREPARING and STARTING.
The observed state only moves forward. A failed step ends the task: as REJECTED before the state
STARTING, and as FAILED from then on.
"""

from __future__ import annotations

from enum import Enum, auto

from msgspec import Struct

from skep.api.types.tasks import TaskState


class Intent(Enum):
    """The desired state, reduced to the three cases that a node distinguishes."""

    HOLD = auto()  # prepare the task, but do not start it before its restart delay has passed
    RUN = auto()
    STOP = auto()


class ControllerCall(Enum):
    """A call to the task's controller."""

    TRANSITION = auto()  # only the state changes
    PREPARE = auto()
    START = auto()
    WAIT = auto()
    SHUT_DOWN = auto()


class TaskStep(Struct, frozen=True):
    """A controller call, and the state and status message that the task has if it succeeds."""

    call: ControllerCall
    state: TaskState
    message: str


_NOTHING = None
_ACCEPT = TaskStep(ControllerCall.TRANSITION, TaskState.ACCEPTED, "accepted")
_TO_PREPARE = TaskStep(ControllerCall.TRANSITION, TaskState.PREPARING, "preparing")
_PREPARE = TaskStep(ControllerCall.PREPARE, TaskState.READY, "prepared")
_TO_START = TaskStep(ControllerCall.TRANSITION, TaskState.STARTING, "starting")
_START = TaskStep(ControllerCall.START, TaskState.RUNNING, "started")
_WAIT = TaskStep(ControllerCall.WAIT, TaskState.COMPLETE, "finished")
_SHUT_DOWN = TaskStep(ControllerCall.SHUT_DOWN, TaskState.SHUTDOWN, "shutdown")

_TRANSITIONS: dict[TaskState, dict[Intent, TaskStep | None]] = {
    TaskState.NEW: {Intent.HOLD: _ACCEPT, Intent.RUN: _ACCEPT, Intent.STOP: _SHUT_DOWN},
    TaskState.PENDING: {Intent.HOLD: _ACCEPT, Intent.RUN: _ACCEPT, Intent.STOP: _SHUT_DOWN},
    TaskState.ASSIGNED: {Intent.HOLD: _ACCEPT, Intent.RUN: _ACCEPT, Intent.STOP: _SHUT_DOWN},
    TaskState.ACCEPTED: {
        Intent.HOLD: _TO_PREPARE,
        Intent.RUN: _TO_PREPARE,
        Intent.STOP: _SHUT_DOWN,
    },
    TaskState.PREPARING: {Intent.HOLD: _PREPARE, Intent.RUN: _PREPARE, Intent.STOP: _SHUT_DOWN},
    TaskState.READY: {Intent.HOLD: _NOTHING, Intent.RUN: _TO_START, Intent.STOP: _SHUT_DOWN},
    TaskState.STARTING: {Intent.HOLD: _START, Intent.RUN: _START, Intent.STOP: _SHUT_DOWN},
    TaskState.RUNNING: {Intent.HOLD: _WAIT, Intent.RUN: _WAIT, Intent.STOP: _SHUT_DOWN},
    TaskState.COMPLETE: dict.fromkeys(Intent),
    TaskState.SHUTDOWN: dict.fromkeys(Intent),
    TaskState.FAILED: dict.fromkeys(Intent),
    TaskState.REJECTED: dict.fromkeys(Intent),
    TaskState.REMOVE: dict.fromkeys(Intent),
    TaskState.ORPHANED: dict.fromkeys(Intent),
}


def to_intent(desired_state: TaskState) -> Intent:
    """Return the intent of a desired state. COMPLETE, the desired state of job tasks, means RUN.

    A desired state before READY is treated as READY, the first state in which a task can wait.
    """
    if desired_state <= TaskState.READY:
        return Intent.HOLD
    return Intent.RUN if desired_state <= TaskState.COMPLETE else Intent.STOP


def next_step(state: TaskState, desired_state: TaskState) -> TaskStep | None:
    """Return the next step for a task in this state; None if there is none."""
    return _TRANSITIONS[state][to_intent(desired_state)]


def get_failure_state(state: TaskState) -> TaskState:
    """Return a task's final state after a step from `state` has failed."""
    return TaskState.REJECTED if state < TaskState.STARTING else TaskState.FAILED


def is_terminal(state: TaskState) -> bool:
    """Return whether a task in this state has ended."""
    return state >= TaskState.COMPLETE
