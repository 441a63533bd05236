"""A time slice lets other tasks run when it is over."""

import asyncio
import math

from skep.process.time_slice import TimeSlice, wait_for_turn


async def test_other_tasks_run_only_between_slices():
    steps = []
    time_slice = TimeSlice(3, now_s=lambda: steps.count("work"))
    for _ in range(2):
        asyncio.get_running_loop().call_soon(steps.append, "heartbeat")
        for _ in range(3):
            steps.append("work")
            await time_slice.yield_if_over()

    assert steps == ["work", "work", "work", "heartbeat"] * 2


async def test_short_request_passes_between_any_two_slices(monkeypatch):
    monkeypatch.setattr("skep.process.time_slice._MAX_WAIT_S", math.inf)
    steps = []

    async def request():
        for _ in range(4):
            await asyncio.sleep(0)
        steps.append("request")

    async def work(name):
        for _ in range(2):
            await wait_for_turn()
            steps.append(name)
            group.create_task(request())

    async with asyncio.TaskGroup() as group:
        group.create_task(work("a"))
        group.create_task(work("b"))

    assert steps == ["a", "request", "b", "request"] * 2


async def test_work_waits_for_only_one_long_iteration(monkeypatch):
    monkeypatch.setattr("skep.process.time_slice._MAX_WAIT_S", 0)
    tasks = [asyncio.create_task(wait_for_turn()) for _ in range(3)]

    await asyncio.sleep(0)
    await asyncio.sleep(0)

    assert all(task.done() for task in tasks)
