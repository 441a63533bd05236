"""New tasks of a rollout are judged by the connections to them that nodes counted."""

from __future__ import annotations

import pytest

from api.cluster_errors import InvalidSpec
from api.types.connections import ConnectionCount as Count
from manager.core.objects.rollout import Analysis, ConnectionLimit
from manager.core.rollout.connections import ConnectionReports, ConnectionStats, TaskSides
from manager.core.rollout.machine import Verdict
from tests.unit.manager.core.test_rollout import SECOND, policy

GOOD, EARLY = Verdict(), Verdict(is_early=True)
SIDES = TaskSides(new=frozenset({"new"}), young=frozenset(), old=frozenset({"old"}))
YOUNG = TaskSides(new=frozenset(), young=frozenset({"new"}), old=frozenset({"old"}))


class Bed:
    """A trial of a state that began at 0, and is looked at every ten seconds, as told."""

    def __init__(self, *, least: int = 20, is_required: bool = False) -> None:
        self.reports = ConnectionReports()
        limit = ConnectionLimit(5.0, least, is_required)
        self._analysis = Analysis(interval_ns=30 * SECOND, connections=limit)
        self._trial = ConnectionStats(0)
        self._now_ns = 0

    def look(self, sides: TaskSides = SIDES, *, node: str = "n1", **counts: Count) -> Verdict:
        """Judge after a node's report of port 80, by task."""
        self.reports.record(node, {(task, 80): count for task, count in counts.items()})
        self._now_ns += 10 * SECOND
        return self._trial.judge(self._analysis, self.reports, sides, self._now_ns)


def test_limits_are_read_from_the_label() -> None:
    usual = policy(strategy="canary").analysis
    strict = policy(strategy="canary", max_failed_connections="0.5%:200").analysis
    short = policy(strategy="canary", max_failed_connections="1").analysis

    assert ConnectionLimit(5.0, 20) == usual.connections
    assert not usual.is_required
    assert ConnectionLimit(0.5, 200, is_required=True) == strict.connections
    assert strict.is_required
    assert ConnectionLimit(1.0, 20, is_required=True) == short.connections
    assert policy(strategy="canary", max_failed_connections="off").analysis is None


@pytest.mark.parametrize("text", ["some", "1%:", "-1%", "101%", "1%:0", "1%:x", ""])
def test_a_limit_that_cannot_be_obeyed_is_refused(text: str) -> None:
    with pytest.raises(InvalidSpec, match=r"label skep\.rollout\.max-failed-connections: "):
        policy(strategy="canary", max_failed_connections=text)


def test_new_tasks_that_refuse_connections_fail_with_the_numbers() -> None:
    bed = Bed()
    assert bed.look(old=Count(90), new=Count()) == GOOD
    assert bed.look(old=Count(180), new=Count(10, 8, 2)) == GOOD

    failed = bed.look(old=Count(270), new=Count(20, 17, 3)).failure

    assert failed == (
        "20 of 20 connections to the new tasks failed (17 refused, 3 unanswered; port 80): "
        "at most 5 % may"
    )


def test_what_failed_while_a_task_began_does_not_count() -> None:
    """It may be running for seconds before it opens its port."""
    bed = Bed()
    bed.look(YOUNG, new=Count())
    bed.look(YOUNG, new=Count(50, 50))

    assert [bed.look(new=Count(50 + 30 * n, 50)) for n in range(1, 9)] == [GOOD] * 8


def test_what_came_before_the_state_does_not_count() -> None:
    bed = Bed()

    assert bed.look(new=Count(100, 100)) == GOOD
    assert bed.look(new=Count(130, 100)) == GOOD


def test_ports_that_the_old_tasks_refuse_too_do_not_count() -> None:
    """As where a Prometheus asks all tasks of a cluster for measurements."""
    bed = Bed()
    bed.look()

    assert bed.look(old=Count(50, 50), new=Count(50, 50)) == GOOD


def test_a_moments_trouble_of_a_busy_service_is_weighed_against_the_time_before() -> None:
    bed = Bed()
    found = [bed.look(new=Count(1000 * n)) for n in range(1, 10)]

    found.append(bed.look(new=Count(10_000, 100)))

    assert found == [GOOD] * 10


def test_trouble_after_a_long_good_time_is_not_outweighed_by_that() -> None:
    bed = Bed()
    for n in range(1, 100):
        assert bed.look(new=Count(1000 * n)) == GOOD

    assert bed.look(new=Count(100_000, 500)).failure


def test_a_node_that_begins_to_count_anew_is_followed() -> None:
    bed = Bed()
    bed.look(new=Count(1000))

    assert bed.look(new=Count(30, 30)).failure


def test_a_node_that_is_heard_of_late_counts_from_there() -> None:
    """As after a change of the leader, which knows nothing of what was counted before."""
    bed = Bed()
    bed.look(new=Count())

    assert bed.look(node="n2", new=Count(500, 500)) == GOOD
    assert bed.look(node="n2", new=Count(530, 500)) == GOOD
    assert bed.look(node="n2", new=Count(560, 530)).failure


def test_a_check_that_a_user_asked_for_waits_for_connections_then_lacks_them() -> None:
    bed = Bed(is_required=True)
    bed.reports.record("of an older release", None)

    found = [bed.look(new=Count(n)) for n in range(8)]

    words = "only 7 connections to the new tasks were counted, not 20 (nodes that count none: 1)"
    assert found == [
        *[EARLY] * 6,
        found[6],
        Verdict(inconclusive=f"max-failed-connections: {words}"),
    ]


def test_a_check_that_a_user_asked_for_passes_after_a_time_with_enough_connections() -> None:
    bed = Bed(is_required=True)

    found = [bed.look(new=Count(20 * n)) for n in range(5)]

    assert found == [EARLY, EARLY, GOOD, GOOD, GOOD]
