"""Intervals that grow with the cluster."""

from hypothesis import given
from hypothesis import strategies as st

from manager.dispatcher.core.sessions import MAX_MISSED_HEARTBEATS
from manager.overload.core.cluster_size import get_min_heartbeat_period_s, get_reconnect_window_s


def test_small_cluster_is_not_slowed_down() -> None:
    assert (get_min_heartbeat_period_s(127), get_reconnect_window_s(127)) == (0, 0)


@given(st.integers(128, 100_000))
def test_heartbeats_per_second_are_bounded(node_count: int) -> None:
    assert node_count / get_min_heartbeat_period_s(node_count) < 1000


@given(st.integers(128, 100_000))
def test_agent_that_waits_for_the_whole_window_is_back_before_its_timeout(node_count: int) -> None:
    period_s = get_min_heartbeat_period_s(node_count)

    assert period_s + get_reconnect_window_s(node_count) < period_s * MAX_MISSED_HEARTBEATS
