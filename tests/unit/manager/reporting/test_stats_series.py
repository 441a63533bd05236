"""A series keeps its newest sample, its totals, and the means of the last hour."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.reporting.stats_series import SeriesTable, TimedSample, Totals
from skep.api.types.monitoring.usage import Usage, UsageSample


def cpu(cores: float, window_s: float = 5) -> UsageSample:
    return UsageSample(Usage(cpu_cores=cores), window_s)


def cpu_history(table: SeriesTable, since_s: float, now_s: float) -> list[float | None]:
    _, points = table.get_history("a", since_s, now_s)
    return [point and point.cpu_cores for point in points]


def test_latest_sample_and_totals() -> None:
    table = SeriesTable(30)
    table.add("a", UsageSample(Usage(1, 2, 3, 4), 5), 100)
    table.add("a", UsageSample(Usage(2, 4, 6, 8), 4), 104)

    assert table.get_latest("a") == TimedSample(Usage(2, 4, 6, 8), 104, 4)
    assert table.get_latest("a", not_before_s=105) is None
    assert table.get_totals("a") == Totals(13, 39, 52)


def test_point_is_the_mean_weighted_by_window() -> None:
    table = SeriesTable(30)
    table.add("a", cpu(1, window_s=6), 10)
    table.add("a", cpu(5, window_s=2), 12)
    table.add("a", cpu(7), 31)

    assert cpu_history(table, 0, 35) == [2, 7]


def test_steps_without_samples_are_gaps() -> None:
    table = SeriesTable(30)
    table.add("a", cpu(1), 40)
    table.add("a", cpu(2), 130)

    assert cpu_history(table, 0, 160) == [None, 1, None, None, 2, None]


def test_long_window_fills_the_steps_that_it_covers() -> None:
    table = SeriesTable(30)
    table.add("a", cpu(1, window_s=60), 10)
    table.add("a", cpu(2, window_s=60), 70)

    assert cpu_history(table, 0, 70) == [1, 2, 2]


def test_repeated_or_earlier_sample_is_ignored() -> None:
    table = SeriesTable(30)
    for time_s, cores in ((100, 1), (100, 9), (50, 9)):
        table.add("a", cpu(cores), time_s)

    assert table.get_totals("a") == Totals(5, 0, 0)


def test_history_covers_the_last_hour_and_no_more() -> None:
    table = SeriesTable(300)
    for step in range(100):
        table.add("a", cpu(step), step * 300)

    assert cpu_history(table, 0, 99 * 300) == list(range(87, 100))
    assert len(table._rows["a"]) == 264


@given(st.lists(st.tuples(st.integers(1, 5000), st.integers(0, 64)), min_size=1, max_size=40))
def test_history_equals_the_means_of_all_samples(samples: list[tuple[int, int]]) -> None:
    table, now_s = SeriesTable(300), 0
    by_step: dict[int, list[int]] = {}
    for delay_s, cores in samples:
        now_s += delay_s
        table.add("a", cpu(cores), now_s)
        by_step.setdefault(now_s // 300, []).append(cores)

    steps = range((now_s - 3600) // 300, now_s // 300 + 1)
    means = [sum(by_step[step]) / len(by_step[step]) if step in by_step else None for step in steps]
    assert cpu_history(table, now_s - 3600, now_s) == pytest.approx(means, abs=1e-4)


def test_mean_of_a_step_agrees_with_the_history() -> None:
    table = SeriesTable(30, epoch_s=10)
    for time_s, cores in ((40, 1), (55, 2), (130, 3)):
        table.add("a", cpu(cores), time_s)

    means = [table.get_mean("a", step) for step in range(6)]

    assert [mean and mean.cpu_cores for mean in means] == [None, 1, 2, None, 3, None]
    assert table.get_history("a", 0, 160) == (-10, means)
