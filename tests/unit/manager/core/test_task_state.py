"""A task's states: what may follow what, and what is no news."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from api.types.tasks import TaskState, TaskStatus
from manager.core.objects.task import Task
from manager.core.task_state import (
    TRANSITIONS,
    apply_status,
    is_terminal,
)

S = TaskState
STATES = st.sampled_from(sorted(TaskState))


def seen(state: TaskState, *, running_ns: int = 0, ended_ns: int = 0) -> Task:
    status = TaskStatus(State=state)
    return Task(id="t", status=status, running_ns=running_ns, ended_ns=ended_ns)


def test_every_state_has_its_row() -> None:
    assert set(TaskState) == set(TRANSITIONS)


def test_states_only_move_forward() -> None:
    assert all(before < after for before, row in TRANSITIONS.items() for after in row)


@pytest.mark.parametrize("state", [state for state in TaskState if is_terminal(state)])
def test_an_end_is_the_end(state: TaskState) -> None:
    assert not TRANSITIONS[state]


def test_an_agent_may_leave_states_out() -> None:
    task = apply_status(seen(S.ASSIGNED), TaskStatus(State=S.RUNNING), 7)

    assert (S.RUNNING, 7, 0) == (task.status.State, task.running_ns, task.ended_ns)


def test_the_leader_notes_when_a_task_runs_and_ends() -> None:
    """Agents' clocks may be anywhere."""
    running = apply_status(
        seen(S.STARTING), TaskStatus(State=S.RUNNING, Timestamp="1999-01-01T00:00:00Z"), 5
    )
    ended = apply_status(running, TaskStatus(State=S.FAILED, Timestamp="2099-01-01T00:00:00Z"), 9)

    assert (5, 9) == (ended.running_ns, ended.ended_ns)


def test_late_reports_are_no_news() -> None:
    running, failed = seen(S.RUNNING, running_ns=1), seen(S.FAILED, ended_ns=2)

    assert apply_status(running, TaskStatus(State=S.PREPARING), 9) is running
    assert apply_status(failed, TaskStatus(State=S.SHUTDOWN), 9) is failed
    assert apply_status(failed, TaskStatus(State=S.FAILED, Err="other"), 9) is failed


def test_more_may_be_told_of_the_same_state() -> None:
    told = apply_status(seen(S.PREPARING), TaskStatus(State=S.PREPARING, Message="pulling"), 9)

    assert "pulling" == told.status.Message


def test_the_same_told_twice_is_no_news() -> None:
    running = apply_status(seen(S.STARTING), TaskStatus(State=S.RUNNING), 5)

    assert apply_status(running, running.status, 9) is running


@given(st.lists(STATES))
def test_whatever_is_told_the_task_never_goes_back(reports: list[TaskState]) -> None:
    task = seen(S.ASSIGNED)
    for moment, state in enumerate(reports, start=1):
        before = task.status.State
        task = apply_status(task, TaskStatus(State=state), moment)
        assert before <= task.status.State
        assert not (is_terminal(before) and task.status.State is not before)
