"""Callbacks during and outside a burst of events."""

from __future__ import annotations

import asyncio

import pytest

from skep.process.bursts import BurstCoalescer


@pytest.mark.parametrize(
    ("count", "spacing_s", "expected"), [(25, 0, False), (1000, 0.01, False), (100, 0.002, True)]
)
def test_burst_is_a_lasting_high_rate(count: int, spacing_s: float, expected: bool) -> None:
    bursts = BurstCoalescer(0)
    for number in range(count):
        bursts.count_event(number * spacing_s)

    assert bursts.is_bursting is expected


def test_first_event_after_a_pause_is_not_delayed() -> None:
    bursts, calls = BurstCoalescer(0), []
    for _ in range(10_000):
        bursts.count_event(0)

    bursts.count_event(0.01)
    bursts.call(lambda: calls.append("now"))

    assert calls == ["now"]


async def test_equal_callbacks_of_a_burst_run_once_and_later() -> None:
    bursts, calls = BurstCoalescer(0), asyncio.Queue[None]()
    for _ in range(100):
        bursts.count_event(0)

    def callback() -> None:
        calls.put_nowait(None)

    bursts.call(callback)
    bursts.call(callback)

    assert calls.empty()
    await calls.get()
    assert calls.empty()
