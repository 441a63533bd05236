"""Batches let the event loop run."""

import asyncio

from skep.process.time_slice import iter_batches


async def test_event_loop_runs_between_batches() -> None:
    order: list[object] = []
    asyncio.get_running_loop().call_soon(order.append, "other work")

    async for batch in iter_batches(range(3), size=2):
        order += batch

    assert order == [0, 1, "other work", 2]
