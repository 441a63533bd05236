"""Task status reports: new states are stored, duplicates ignored, invalid ones rejected."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.dispatcher.core.statuses import (
    ForeignTask,
    InvalidReportedState,
    apply_report,
    check_report,
    limit_image,
    limit_readiness,
)
from manager.state.objects.task import Task
from skep.api.types.deploys.readiness import MAX_PORTS, ReadinessReport
from skep.api.types.distribution.image_settings import ImageSettings
from skep.api.types.tasks import TaskState, TaskStatus
from skep.process.times import to_api_time

S = TaskState
NOW_NS = 1_700_000_000_000_000_000
OBSERVED = [S.ACCEPTED, S.PREPARING, S.READY, S.STARTING, S.RUNNING, S.COMPLETE, S.FAILED]


def task(state: TaskState = S.ASSIGNED, time_ns: int = NOW_NS - 10**9) -> Task:
    return Task(
        id="t1", node_id="n1", status=TaskStatus(State=state, Timestamp=to_api_time(time_ns))
    )


def status(state: TaskState, time_ns: int = NOW_NS, message: str = "") -> TaskStatus:
    return TaskStatus(State=state, Timestamp=to_api_time(time_ns), Message=message)


@given(st.lists(st.sampled_from(OBSERVED), max_size=8))
def test_observed_state_only_moves_forward(states: list[TaskState]) -> None:
    current, reached = task(), S.ASSIGNED

    for state in states:
        current = apply_report(current, "n1", status(state), NOW_NS)
        assert current.status.State >= reached
        reached = current.status.State


def test_duplicate_report_is_ignored() -> None:
    once = apply_report(task(), "n1", status(S.RUNNING), NOW_NS)

    assert once is apply_report(once, "n1", status(S.RUNNING), NOW_NS + 5)


def test_first_terminal_report_wins() -> None:
    """A later report may come from the agent's own cleanup."""
    failed = apply_report(task(S.RUNNING), "n1", status(S.FAILED, message="boom"), NOW_NS)

    assert failed is apply_report(failed, "n1", status(S.FAILED, message="other"), NOW_NS)
    assert failed is apply_report(failed, "n1", status(S.SHUTDOWN), NOW_NS)


def test_running_time_comes_from_the_manager_clock() -> None:
    """An update monitors the task from that time, and agents' clocks may be wrong."""
    running = apply_report(task(S.STARTING), "n1", status(S.RUNNING, NOW_NS - 3600 * 10**9), NOW_NS)
    again = apply_report(running, "n1", status(S.RUNNING, message="healthy"), NOW_NS + 7)

    assert (running.running_ns, again.running_ns) == (NOW_NS, NOW_NS)


def test_timestamp_is_clamped_between_last_report_and_now() -> None:
    ahead = apply_report(task(), "n1", status(S.RUNNING, NOW_NS + 10**12), NOW_NS)
    behind = apply_report(task(time_ns=NOW_NS - 5), "n1", status(S.RUNNING, 1), NOW_NS)

    assert to_api_time(NOW_NS) == ahead.status.Timestamp
    assert to_api_time(NOW_NS - 5) == behind.status.Timestamp


def test_report_on_a_task_of_another_node_is_rejected() -> None:
    with pytest.raises(ForeignTask):
        apply_report(task(), "n2", status(S.RUNNING), NOW_NS)
    with pytest.raises(ForeignTask):
        apply_report(task(S.PENDING), "n1", status(S.RUNNING), NOW_NS)


@pytest.mark.parametrize("state", [S.NEW, S.PENDING, S.ASSIGNED, S.REMOVE, S.ORPHANED])
def test_states_that_only_managers_set_are_rejected(state: TaskState) -> None:
    with pytest.raises(InvalidReportedState, match=state.value):
        check_report("t1", status(state))


def test_end_time_comes_from_the_manager_clock() -> None:
    """Otherwise every crash would look like a quick exit, and restarts would back off."""
    ended = apply_report(task(S.RUNNING), "n1", TaskStatus(State=S.FAILED), NOW_NS)

    assert ended.ended_ns == NOW_NS


def test_report_on_ports_is_bounded_and_needs_schema_5() -> None:
    reported = TaskStatus(Readiness=ReadinessReport(OtherPorts=tuple(range(1000))))

    assert limit_readiness(reported, 4) == TaskStatus()
    assert len(limit_readiness(reported, 5).Readiness.OtherPorts) == MAX_PORTS


def test_settings_of_an_image_need_schema_6_and_have_a_size_limit() -> None:
    small, large = (TaskStatus(Image=ImageSettings(Cmd=("x" * n,))) for n in (10, 10_000))

    assert limit_image(small, 6) == small
    assert limit_image(small, 5) == limit_image(large, 6) == TaskStatus()
