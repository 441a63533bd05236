"""Irregular reports become steady, bounded series."""

from __future__ import annotations

from collections.abc import Container
from random import Random

import pytest

from manager.rollouts.series.core.intervals import Traffic
from manager.rollouts.series.core.recorder import (
    MAX_POINTS,
    REQUESTS,
    SeriesRecorder,
    build_connection_source,
)
from skep.api.types.networking.gateway import RequestCount


def good(count: float) -> Traffic:
    return Traffic(count, count, 0, (count,))


def serve(recorder: SeriesRecorder, start_s: int, end_s: int, cut_off: Container[int] = ()) -> None:
    """Let two nodes report 45 stable and 5 canary requests a second each, at different periods."""
    reported = {6: start_s * 10, 7: start_s * 10}
    for tick in range(start_s * 10, end_s * 10 + 1):
        recorder.sample(10, tick / 10)
        for period, last in reported.items():
            if tick >= last + period and tick // 10 not in cut_off:
                ticks, reported[period] = tick - last, tick
                recorder.add(f"n{period}", good(4.5 * ticks), good(0.5 * ticks), tick / 10)


@pytest.mark.parametrize("cut_off", [(), range(10, 20)])
def test_steady_requests_give_steady_lines_to_the_end(cut_off: Container[int]) -> None:
    recorder = SeriesRecorder(2, REQUESTS, 0)
    serve(recorder, 0, 31, cut_off)
    assert recorder.to_api().Stable.PerSecond == [90] * 14

    recorder.finish(31)

    series = recorder.to_api()
    assert series.Times == [*range(2, 31, 2), 31]
    assert series.Canary.PerSecond == series.MeasuredShare == series.WantedShare == [10] * 16


def test_connections_of_varying_age_give_a_steady_rate() -> None:
    recorder, random = SeriesRecorder(2, build_connection_source(5), 0), Random(1)
    next_heartbeat = reported = 0
    for tick in range(3000):
        recorder.sample(0, tick / 10)
        if tick == next_heartbeat:
            count = tick // 20 * 200
            recorder.add("n", good(count - reported), Traffic(), tick / 10)
            reported, next_heartbeat = count, tick + random.randint(40, 50)

    rates = recorder.to_api().Stable.PerSecond[10:]

    assert 90 < min(rates) <= max(rates) < 110


def test_counts_from_before_a_change_of_leader_give_no_spike() -> None:
    recorder = SeriesRecorder(2, REQUESTS, 0, is_inherited=True)
    serve(recorder, 0, 10)
    recorder.add("late", good(10**6), good(10**5), 10)
    recorder.finish(10)

    assert {*recorder.to_api().Stable.PerSecond} == {90}


def test_idle_time_has_a_rate_of_zero_and_no_latency() -> None:
    recorder = SeriesRecorder(2, REQUESTS, 0)
    serve(recorder, 0, 20, cut_off=range(4, 21))
    serve(recorder, 20, 30)

    stable = recorder.to_api().Stable

    assert {*stable.PerSecond[2:10]} == {0}
    assert {*stable.P99Ms[2:10], *stable.ErrorPercent[2:10]} == {None}


def test_long_rollout_is_bounded_and_keeps_its_steps_and_last_errors() -> None:
    recorder = SeriesRecorder(2, REQUESTS, 0)
    for now_s in range(3001):
        recorder.sample(10 if now_s < 100 else 50, now_s)
        recorder.add("n", good(10), good(10), now_s)
    recorder.add("n", good(10), Traffic(10, 10, 10, (0, 0, 0, 10)), 3001)
    recorder.finish(3001)

    series = recorder.to_api()
    assert series.Canary.PerSecond == [10] * MAX_POINTS
    assert series.Times[series.WantedShare.index(50) - 1] == 100
    assert series.Canary.ErrorPercent[-2:] == [0, 100]
    assert series.Canary.P50Ms[-1] > series.Canary.P99Ms[-2]


def test_requests_routed_by_a_header_do_not_count_towards_the_share() -> None:
    recorder = SeriesRecorder(2, REQUESTS, 0)
    recorder.add("n", good(9), Traffic.from_requests(RequestCount(1), RequestCount(30)), 1)
    recorder.finish(1)

    assert (recorder.to_api().MeasuredShare, recorder.to_api().Canary.PerSecond) == ([10], [31])
