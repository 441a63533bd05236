"""Usage is computed from two readings, across starts, restarts and resets."""

from __future__ import annotations

from typing import Any

from agent.stats.core.usage import CounterReading, TaskCounters, UsageCounters, build_report
from skep.api.types.monitoring.usage import Usage, UsageSample


def reading(time_s: float, **task: Any) -> CounterReading:
    counters = TaskCounters(time_s=time_s, **{"pid": 7, "age_s": 1000.0, **task})
    return CounterReading(
        UsageCounters(time_s=time_s, cpu_s=2 * time_s), {"t": counters} if task else {}
    )


def test_rates_are_means_between_readings() -> None:
    before = reading(100, cpu_s=10, memory_bytes=1, receive_bytes=100, transmit_bytes=50)
    after = reading(105, cpu_s=11, memory_bytes=9, receive_bytes=600, transmit_bytes=60)

    report = build_report(before, after, now_s=105.25)

    assert report.tasks == {"t": UsageSample(Usage(0.2, 9, 100, 2), 5)}
    assert (report.node, report.age_s) == (UsageSample(Usage(cpu_cores=2), 5), 0.25)


def test_new_task_is_measured_from_its_start() -> None:
    report = build_report(reading(100), reading(105, cpu_s=1, age_s=2), 105)

    assert report.tasks == {"t": UsageSample(Usage(cpu_cores=0.5), 2)}


def test_task_that_has_just_started_has_no_sample() -> None:
    assert build_report(reading(100), reading(105, cpu_s=0.1, age_s=0.1), 105).tasks == {}


def test_old_task_without_a_baseline_does_not_report_its_lifetime_mean() -> None:
    assert build_report(reading(100), reading(105, cpu_s=900), 105).tasks == {}


def test_restarted_container_is_measured_from_its_new_start() -> None:
    report = build_report(reading(100, cpu_s=50), reading(105, cpu_s=1, pid=8, age_s=4), 105)

    assert report.tasks == {"t": UsageSample(Usage(cpu_cores=0.25), 4)}


def test_counter_that_decreased_has_no_rate() -> None:
    report = build_report(reading(100, receive_bytes=900), reading(105, receive_bytes=5), 105)

    assert report.tasks == {"t": UsageSample(Usage(), 5)}


def test_wall_clock_that_was_set_back_gives_no_negative_window() -> None:
    assert build_report(reading(100), reading(105, cpu_s=1, age_s=-3600), 105).tasks == {}
