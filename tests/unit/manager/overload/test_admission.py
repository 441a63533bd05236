"""The admission queue: order, limits and time slices."""

from __future__ import annotations

import asyncio
from functools import partial

import pytest

from manager.overload.admission import AdmissionQueue, QueueLimits
from skep.api.errors import Overloaded
from skep.process.time_slice import TimeSlice
from tests.fakes.clock import FakeClock
from tests.support.waiting import step_until


def _queue(max_active: int = 1, max_waiting: int = 10, max_wait_s: float = 60) -> AdmissionQueue:
    limits = QueueLimits(max_active=max_active, max_waiting=max_waiting, max_wait_s=max_wait_s)
    return AdmissionQueue("requests", limits, FakeClock())


async def _pass(queue: AdmissionQueue, served: list[object], name: object) -> None:
    async with queue:
        served.append(name)


async def test_caller_past_the_limit_is_refused_and_the_others_are_served_in_order() -> None:
    queue, served = _queue(max_waiting=3), []
    async with queue:
        callers = [asyncio.create_task(_pass(queue, served, number)) for number in range(3)]
        await step_until(lambda: queue.waiting_count == 3)
        with pytest.raises(Overloaded, match=r"too many requests\): try again in 1 s"):
            await _pass(queue, served, "late")

    await asyncio.gather(*callers)

    assert (served, queue.refusal_count) == ([0, 1, 2], 1)


async def test_caller_that_waits_too_long_is_refused() -> None:
    queue = _queue(max_wait_s=0.05)
    await queue.enter()

    with pytest.raises(Overloaded):
        await _pass(queue, [], "late")

    assert queue.waiting_count == 0


@pytest.mark.parametrize("iterations", range(1, 5))
async def test_cancelled_caller_frees_its_place(iterations: int) -> None:
    queue, served = _queue(), []
    async with queue:
        caller = asyncio.create_task(_pass(queue, served, "cancelled"))
        await step_until(lambda: queue.waiting_count == 1)
    for _ in range(iterations - 1):
        await asyncio.sleep(0)
    caller.cancel()

    await _pass(queue, served, "next")

    assert (served[-1], queue.waiting_count) == ("next", 0)


async def test_work_that_never_awaits_is_spread_over_iterations(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    served: list[object] = []
    two_requests = partial(TimeSlice, 2, lambda: served.count("request"))
    monkeypatch.setattr("manager.overload.admission.TimeSlice", two_requests)
    queue = _queue(max_active=64)
    callers = asyncio.gather(*(_pass(queue, served, "request") for _ in range(6)))

    while served.count("request") < 6:
        await asyncio.sleep(0)
        served.append("heartbeat")

    await callers
    assert served == ["request", "request", "heartbeat"] * 3


async def test_idle_queue_admits_a_caller_without_a_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = FakeClock()
    monkeypatch.setattr("manager.overload.admission.TimeSlice", partial(TimeSlice, 1, clock.now_s))
    queue = _queue()
    await _pass(queue, [], "first")

    clock.advance(2)
    await asyncio.sleep(0)

    assert queue.can_admit_now()
