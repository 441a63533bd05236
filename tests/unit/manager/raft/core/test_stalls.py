"""A leader finds the followers that do not apply its log."""

from __future__ import annotations

import pytest

from manager.raft.core.messages import MessageKind
from manager.raft.core.stalls import STALL_S, StallDetector
from tests.fakes.raft_members import RaftGroup


@pytest.fixture
def group() -> RaftGroup:
    group = RaftGroup()
    group.elect(1)
    group.tick(1)
    return group


def sample(group: RaftGroup, detector: StallDetector, *times_s: float) -> set[int]:
    for now_s in times_s:
        group.tick(1)
        detector.record(group[1].status(), now_s)
    return set(detector.stalled)


def test_idle_followers_are_not_stalled(group):
    assert sample(group, StallDetector(), 0, 10 * STALL_S) == set()


def test_follower_that_only_answers_heartbeats_is_stalled_until_it_advances(group):
    detector = StallDetector()
    group.is_lost = lambda sent: sent.kind is MessageKind.APPEND and sent.to == 2
    group[1].propose(b"a")

    assert sample(group, detector, 0, STALL_S - 1) == set()
    assert sample(group, detector, STALL_S) == {2}
    group.heal()
    assert sample(group, detector, STALL_S + 1, STALL_S + 2) == set()


def test_follower_that_always_lags_but_advances_is_not_stalled(group):
    detector = StallDetector()
    for number in range(5):
        group.tick(1, 2)
        group[1].propose(b"a")
        detector.record(group[1].status(), number * STALL_S)

        assert detector.stalled == set()


def test_follower_of_0_5_0_that_fails_on_heartbeats_is_stalled_in_an_idle_cluster(group):
    group[1].report_unreachable(2)
    group.is_lost = lambda sent: sent.to == 2

    assert sample(group, StallDetector(), 0, STALL_S) == {2}
