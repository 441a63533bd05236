"""The task state machine: allowed transitions, and ignored reports."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.state.objects.task import Task
from manager.state.queries.task_state import TRANSITIONS, apply_status, is_terminal
from skep.api.types.tasks import TaskState, TaskStatus

S = TaskState
STATES = st.sampled_from(sorted(TaskState))


def task_in(state: TaskState, *, running_ns: int = 0, ended_ns: int = 0) -> Task:
    status = TaskStatus(State=state)
    return Task(id="t", status=status, running_ns=running_ns, ended_ns=ended_ns)


def test_every_state_has_transitions_defined() -> None:
    assert set(TaskState) == set(TRANSITIONS)


def test_states_only_move_forward() -> None:
    assert all(before < after for before, row in TRANSITIONS.items() for after in row)


@pytest.mark.parametrize("state", [state for state in TaskState if is_terminal(state)])
def test_terminal_states_have_no_transitions(state: TaskState) -> None:
    assert not TRANSITIONS[state]


def test_agent_may_skip_states() -> None:
    task = apply_status(task_in(S.ASSIGNED), TaskStatus(State=S.RUNNING), 7)

    assert (task.status.State, task.running_ns, task.ended_ns) == (S.RUNNING, 7, 0)


def test_running_and_end_times_come_from_the_leader_clock() -> None:
    """Agents' clocks may be wrong."""
    running = apply_status(
        task_in(S.STARTING), TaskStatus(State=S.RUNNING, Timestamp="1999-01-01T00:00:00Z"), 5
    )
    ended = apply_status(running, TaskStatus(State=S.FAILED, Timestamp="2099-01-01T00:00:00Z"), 9)

    assert (ended.running_ns, ended.ended_ns) == (5, 9)


def test_late_reports_are_ignored() -> None:
    running, failed = task_in(S.RUNNING, running_ns=1), task_in(S.FAILED, ended_ns=2)

    assert apply_status(running, TaskStatus(State=S.PREPARING), 9) is running
    assert apply_status(failed, TaskStatus(State=S.SHUTDOWN), 9) is failed
    assert apply_status(failed, TaskStatus(State=S.FAILED, Err="other"), 9) is failed


def test_status_can_be_updated_within_a_state() -> None:
    task = apply_status(task_in(S.PREPARING), TaskStatus(State=S.PREPARING, Message="pulling"), 9)

    assert task.status.Message == "pulling"


def test_duplicate_report_is_ignored() -> None:
    running = apply_status(task_in(S.STARTING), TaskStatus(State=S.RUNNING), 5)

    assert apply_status(running, running.status, 9) is running


@given(st.lists(STATES))
def test_state_never_moves_backwards(reports: list[TaskState]) -> None:
    task = task_in(S.ASSIGNED)
    for now_ns, state in enumerate(reports, start=1):
        before = task.status.State
        task = apply_status(task, TaskStatus(State=state), now_ns)
        assert before <= task.status.State
        assert not (is_terminal(before) and task.status.State is not before)
