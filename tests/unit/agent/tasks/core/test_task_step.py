"""The task state machine."""

from __future__ import annotations

from itertools import product

import pytest

from agent.tasks.core.task_step import ControllerCall, get_failure_state, is_terminal, next_step
from skep.api.types.tasks import TaskState

HAPPY_PATH = [
    (TaskState.ASSIGNED, ControllerCall.TRANSITION),
    (TaskState.ACCEPTED, ControllerCall.TRANSITION),
    (TaskState.PREPARING, ControllerCall.PREPARE),
    (TaskState.READY, ControllerCall.TRANSITION),
    (TaskState.STARTING, ControllerCall.START),
    (TaskState.RUNNING, ControllerCall.WAIT),
]


def test_desired_running_leads_to_complete() -> None:
    state, path = TaskState.ASSIGNED, []
    while (step := next_step(state, TaskState.RUNNING)) is not None:
        path.append((state, step.call))
        state = step.state

    assert path == HAPPY_PATH
    assert TaskState.COMPLETE is state


def test_desired_ready_stops_at_ready() -> None:
    """A replacement task waits in READY during the restart delay."""
    state = TaskState.ASSIGNED
    while (step := next_step(state, TaskState.READY)) is not None:
        state = step.state

    assert TaskState.READY is state


@pytest.mark.parametrize("state", [state for state in TaskState if state < TaskState.COMPLETE])
@pytest.mark.parametrize("desired", [TaskState.SHUTDOWN, TaskState.REMOVE])
def test_desired_shutdown_applies_in_every_live_state(state: TaskState, desired: TaskState) -> None:
    step = next_step(state, desired)

    assert step is not None
    assert (step.call, step.state) == (ControllerCall.SHUT_DOWN, TaskState.SHUTDOWN)


@pytest.mark.parametrize("state", [state for state in TaskState if state >= TaskState.COMPLETE])
@pytest.mark.parametrize("desired", list(TaskState))
def test_terminal_states_have_no_step(state: TaskState, desired: TaskState) -> None:
    assert next_step(state, desired) is None
    assert is_terminal(state)


@pytest.mark.parametrize(("state", "desired"), list(product(TaskState, TaskState)))
def test_every_step_goes_forward(state: TaskState, desired: TaskState) -> None:
    """Managers refuse a state that moves backwards."""
    step = next_step(state, desired)

    assert step is None or step.state > state
    assert get_failure_state(state) > state or is_terminal(state)


def test_failure_before_start_is_rejection() -> None:
    """`docker service ps` thus shows whether the spec or the process is at fault."""
    assert TaskState.REJECTED is get_failure_state(TaskState.PREPARING)
    assert TaskState.FAILED is get_failure_state(TaskState.STARTING)
    assert TaskState.FAILED is get_failure_state(TaskState.RUNNING)


def test_jobs_run_until_they_complete() -> None:
    assert next_step(TaskState.READY, TaskState.COMPLETE).state is TaskState.STARTING
