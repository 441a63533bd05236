"""The comparison of the node's clock with the leader's."""

import pytest

from agent.health.monitor import ClockOffset

NOW_S = 1_800_000_000


def record(offset, sent_s, received_s, leader_s):
    offset.record(*(int((NOW_S + time_s) * 1e9) for time_s in (sent_s, received_s, leader_s)))
    return [problem.message.partition(" the leader")[0] for problem in offset.list_problems()]


@pytest.mark.parametrize(
    ("times_s", "expected"),
    [
        ((0, 1, 5), []),
        ((0, 600, 1), []),
        ((0, 600, 599), []),
        ((0, 1, 31), ["its clock is about 30 seconds behind"]),
        ((7200, 7201, 0), ["its clock is about 2 hours ahead of"]),
        ((0, 1, -NOW_S), []),
    ],
)
def test_only_a_distance_that_no_delay_explains_is_a_problem(times_s, expected):
    assert record(ClockOffset(), *times_s) == expected


def test_message_survives_jitter_and_ends_with_the_offset():
    offset = ClockOffset()
    assert record(offset, 0, 0, 60.4) == record(offset, 0, 0, 60.6) != []
    assert record(offset, 0, 0, 0.1) == []
