"""Judging a rollout's new tasks by the connections that nodes counted."""

from __future__ import annotations

import pytest

from manager.rollouts.analysis.core.connections import (
    ConnectionReports,
    ConnectionWindow,
    RolloutTaskIds,
)
from manager.rollouts.core.machine import Verdict
from manager.state.objects.rollout import Analysis, ConnectionLimit
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.deploys.connections import ConnectionCount as Count
from tests.unit.manager.rollouts.core.policies import parse_policy
from tests.unit.manager.rollouts.harness import SECOND

PASSED, EARLY = Verdict(), Verdict(is_pending=True)
SIDES = RolloutTaskIds(
    canary=frozenset({"canary"}), warming_up=frozenset(), stable=frozenset({"stable"})
)
YOUNG = RolloutTaskIds(
    canary=frozenset(), warming_up=frozenset({"canary"}), stable=frozenset({"stable"})
)


class ConnectionHarness:
    """Connection stats for a state that started at time 0, judged every ten seconds."""

    def __init__(self, *, least: int = 20, is_required: bool = False) -> None:
        self.reports = ConnectionReports()
        limit = ConnectionLimit(5.0, least, is_required)
        self._analysis = Analysis(interval_ns=30 * SECOND, connections=limit)
        self._stats = ConnectionWindow(0)
        self._now_ns = 0

    def evaluate(
        self, sides: RolloutTaskIds = SIDES, *, node: str = "n1", **counts: Count
    ) -> Verdict:
        """Judge after a node's report of port 80, by task."""
        self.reports.record(node, {(task, 80): count for task, count in counts.items()})
        self._now_ns += 10 * SECOND
        return self._stats.evaluate(self._analysis, self.reports, sides, self._now_ns)


def test_limits_are_read_from_the_label() -> None:
    default = parse_policy({}).analysis
    strict = parse_policy({"max-failed-connections": "0.5%:200"}).analysis
    short = parse_policy({"max-failed-connections": "1"}).analysis

    assert default.connections == ConnectionLimit(5.0, 20)
    assert not default.is_required
    assert strict.connections == ConnectionLimit(0.5, 200, is_required=True)
    assert strict.is_required
    assert short.connections == ConnectionLimit(1.0, 20, is_required=True)
    assert parse_policy({"max-failed-connections": "off"}).analysis is None


@pytest.mark.parametrize("text", ["some", "1%:", "-1%", "101%", "1%:0", "1%:x", ""])
def test_invalid_limit_is_rejected(text: str) -> None:
    with pytest.raises(InvalidSpec, match=r"label skep\.rollout\.max-failed-connections: "):
        parse_policy({"max-failed-connections": text})


def test_refused_connections_fail_the_rollout_with_counts() -> None:
    harness = ConnectionHarness()
    assert harness.evaluate(stable=Count(90), canary=Count()) == PASSED
    assert harness.evaluate(stable=Count(180), canary=Count(10, 8, 2)) == PASSED

    failed = harness.evaluate(stable=Count(270), canary=Count(20, 17, 3)).failure

    assert failed == (
        "20 of 20 connections to the new tasks failed (17 refused, 3 unanswered; port 80): "
        "at most 5 % may"
    )


def test_failures_of_young_tasks_are_ignored() -> None:
    """A task may run for seconds before it opens its port."""
    harness = ConnectionHarness()
    harness.evaluate(YOUNG, canary=Count())
    harness.evaluate(YOUNG, canary=Count(50, 50))

    assert [harness.evaluate(canary=Count(50 + 30 * n, 50)) for n in range(1, 9)] == [PASSED] * 8


def test_failures_before_the_state_started_are_ignored() -> None:
    harness = ConnectionHarness()

    assert harness.evaluate(canary=Count(100, 100)) == PASSED
    assert harness.evaluate(canary=Count(130, 100)) == PASSED


def test_ports_that_the_old_tasks_refuse_too_do_not_count() -> None:
    """For example, Prometheus may scrape the same port on all tasks of a cluster."""
    harness = ConnectionHarness()
    harness.evaluate()

    assert harness.evaluate(stable=Count(50, 50), canary=Count(50, 50)) == PASSED


def test_short_failure_burst_is_weighed_against_the_previous_window() -> None:
    harness = ConnectionHarness()
    verdicts = [harness.evaluate(canary=Count(1000 * n)) for n in range(1, 10)]

    verdicts.append(harness.evaluate(canary=Count(10_000, 100)))

    assert verdicts == [PASSED] * 10


def test_long_healthy_period_does_not_hide_new_failures() -> None:
    harness = ConnectionHarness()
    for n in range(1, 100):
        assert harness.evaluate(canary=Count(1000 * n)) == PASSED

    assert harness.evaluate(canary=Count(100_000, 500)).failure


def test_counter_reset_on_a_node_is_handled() -> None:
    harness = ConnectionHarness()
    harness.evaluate(canary=Count(1000))

    assert harness.evaluate(canary=Count(30, 30)).failure


def test_first_report_of_a_node_is_the_baseline() -> None:
    """A new leader does not know the earlier counts."""
    harness = ConnectionHarness()
    harness.evaluate(canary=Count())

    assert harness.evaluate(node="n2", canary=Count(500, 500)) == PASSED
    assert harness.evaluate(node="n2", canary=Count(530, 500)) == PASSED
    assert harness.evaluate(node="n2", canary=Count(560, 530)).failure


def test_required_check_becomes_inconclusive_without_enough_connections() -> None:
    harness = ConnectionHarness(is_required=True)
    harness.reports.record("of an older release", None)

    verdicts = [harness.evaluate(canary=Count(n)) for n in range(8)]

    message = "only 7 connections to the new tasks were counted, not 20 (nodes that count none: 1)"
    assert verdicts == [
        *[EARLY] * 6,
        verdicts[6],
        Verdict(inconclusive=f"max-failed-connections: {message}"),
    ]


def test_required_check_passes_after_a_window_with_enough_connections() -> None:
    harness = ConnectionHarness(is_required=True)

    verdicts = [harness.evaluate(canary=Count(20 * n)) for n in range(5)]

    assert verdicts == [EARLY, EARLY, PASSED, PASSED, PASSED]
