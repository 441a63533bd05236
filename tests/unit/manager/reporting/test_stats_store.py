"""The store accepts only valid reports, and only about a node's own tasks."""

from __future__ import annotations

import math

import pytest

from manager.reporting.stats_series import TimedSample
from manager.reporting.stats_store import StatsStore
from skep.api.types.monitoring.usage import Usage, UsageReport, UsageSample
from tests.unit.manager.monitoring.stats.harness import StatsHarness, sample


async def test_sample_is_dated_by_the_leaders_clock(harness: StatsHarness) -> None:
    now_s = harness.clock.now_s()

    harness.record("w1", UsageReport(tasks={"task1": sample(0.5)}, age_s=2))

    assert harness.stats.get_task("task1", now_s) == TimedSample(Usage(0.5), now_s - 2, 5)


async def test_samples_of_foreign_and_unknown_tasks_are_ignored(harness: StatsHarness) -> None:
    harness.report("w1", task1=sample(1), task2=sample(9), task9=sample(9))

    assert harness.stats.tasks.list_ids() == ["task1"]


@pytest.mark.parametrize(
    "report",
    [
        UsageReport(node=sample(), tasks={"task1": sample(math.nan)}),
        UsageReport(node=sample(), tasks={"task1": sample(memory=-1)}),
        UsageReport(node=sample(receive=math.inf), tasks={"task1": sample()}),
        UsageReport(node=UsageSample(Usage(), window_s=0)),
        UsageReport(node=sample(), age_s=-1),
        UsageReport(node=sample(), age_s=math.nan),
    ],
)
async def test_malformed_report_is_ignored(harness: StatsHarness, report: UsageReport) -> None:
    harness.record("w1", report)

    assert (harness.stats.nodes.list_ids(), harness.stats.tasks.list_ids()) == ([], [])
    assert "malformed" in (await harness.list_stats("nodes"))["host-w1"]["Reason"]


@pytest.mark.parametrize(("period_s", "max_age_s"), [(1, 15), (5, 15), (60, 180)])
async def test_sample_is_current_for_three_heartbeats(
    harness: StatsHarness, period_s: float, max_age_s: float
) -> None:
    stats = StatsStore(0, lambda: period_s)
    stats.record(harness.cluster.store.view(), "w1", UsageReport(node=sample()), 100)

    assert stats.get_node("w1", 100 + max_age_s) is not None
    assert stats.get_node("w1", 101 + max_age_s) is None


async def test_many_tasks_lengthen_the_period_and_the_age_of_samples(
    harness: StatsHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    task_count = len(harness.cluster.store.view().tasks)
    monkeypatch.setattr("manager.reporting.stats_store.MAX_SAMPLES_PER_S", task_count / 100)

    harness.record("w1", UsageReport())

    periods_s = {harness.stats.compute_node_period_s(f"w{number}") for number in range(10)}
    assert len(periods_s) == 10
    assert all(75 <= period_s <= 125 for period_s in periods_s)
    assert harness.stats.max_age_s == pytest.approx(300)


async def test_busy_leader_asks_for_fewer_samples_and_returns_gradually(
    harness: StatsHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    view, stats, periods_s = harness.cluster.store.view(), StatsStore(0), []
    monkeypatch.setattr("manager.reporting.stats_store.MAX_SAMPLES_PER_S", len(view.tasks) / 100)

    stats.slow_down(1000)
    for now_s in (1000, 1100, 2000):
        stats.record(view, "w1", UsageReport(), now_s)
        periods_s.append(stats.sample_period_s)

    assert periods_s == pytest.approx([400, 300, 100])
