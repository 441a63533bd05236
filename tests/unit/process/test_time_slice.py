"""A time slice lets other tasks run when it is over."""

import asyncio

from process.time_slice import TimeSlice


async def test_other_tasks_run_only_between_slices():
    steps = []
    time_slice = TimeSlice(3, now_s=lambda: steps.count("work"))
    for _ in range(2):
        asyncio.get_running_loop().call_soon(steps.append, "heartbeat")
        for _ in range(3):
            steps.append("work")
            await time_slice.yield_if_over()

    assert steps == ["work", "work", "work", "heartbeat"] * 2
