"""The rules that choose a count: tolerance, several metrics, windows, limits and fallback."""

import math

import pytest

from manager.autoscale.core.autoscaler import Autoscaler
from manager.autoscale.core.reading import Reading, read_query_value
from skep.api.labels.autoscale import AutoscalePolicy
from skep.api.types.cluster.autoscale import Metric

FAILING = Reading(metric=Metric.QUERY, target=1, error="refused")


def load(total, metric=Metric.REQUESTS):
    return Reading(metric=metric, target=1, total=total, low=total, high=total)


def follow(replicas, *steps, **settings):
    """Return the count after each step, which is the readings of one evaluation, 5 s apart."""
    policy = AutoscalePolicy(**{"max_replicas": 1000, "down_window_s": 0, **settings})
    autoscaler, counts = Autoscaler(), []
    autoscaler.evaluate(policy, replicas, [load(replicas)], -5)
    for number, readings in enumerate(steps):
        replicas = autoscaler.evaluate(policy, replicas, readings, 5 * number).replicas
        counts.append(replicas)
    return counts


@pytest.mark.parametrize(
    ("total", "expected"), [(11, 10), (11.1, 12), (9, 10), (8.9, 9), (30, 30), (0, 1)]
)
def test_count_follows_the_load_beyond_the_tolerance(total, expected):
    assert follow(10, [load(total)]) == [expected]


def test_largest_recommendation_wins():
    assert follow(5, [load(2), load(8, Metric.CPU)]) == [8]


def test_unreadable_metric_prevents_only_scaling_down():
    assert follow(5, [load(1), FAILING], [load(9), FAILING]) == [5, 9]


def test_fallback_never_lowers_the_count():
    assert follow(9, *[[FAILING]] * 6, fallback=3) == [9] * 6


def test_one_failed_query_does_not_restart_the_window():
    assert follow(5, [load(1)], [FAILING], [load(1)], down_window_s=12) == [5, 5, 1]


def test_window_starts_again_after_an_outage():
    counts = follow(5, *[[FAILING]] * 5, *[[load(1)]] * 3, down_window_s=12)

    assert counts[5:] == [5, 5, 1]


def test_count_falls_to_the_highest_recommendation_of_the_window():
    steps = ([load(total)] for total in (3, 6, 2, 2, 2))

    assert follow(9, *steps, down_window_s=12) == [9, 9, 6, 6, 2]


def test_count_rises_to_the_lowest_recommendation_of_the_up_window():
    steps = ([load(total)] for total in (9, 4, 9, 9, 9))

    assert follow(2, *steps, up_window_s=12) == [2, 2, 4, 4, 9]


def test_count_grows_at_most_tenfold_in_15_s():
    assert follow(2, *[[load(900)]] * 5) == [20, 20, 20, 20, 200]


def test_idle_cpu_does_not_keep_a_service_from_zero_but_busy_cpu_does():
    assert follow(1, [load(0), load(0.1, Metric.CPU)], min_replicas=0) == [0]
    assert follow(3, [load(0), load(2, Metric.CPU)], min_replicas=0) == [2]


@pytest.mark.parametrize(("value", "expected"), [(None, 4), (math.inf, 4), (-3, 1), (1e300, 40)])
def test_odd_query_result_gives_a_sane_count(value, expected):
    assert follow(4, [read_query_value(value, 1)]) == [expected]
