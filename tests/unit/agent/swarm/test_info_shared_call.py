"""Concurrent callers of one call."""

from __future__ import annotations

import asyncio
from itertools import count

from agent.swarm.info import SharedCall


async def test_callers_that_arrive_during_a_call_share_the_next_one() -> None:
    numbers = count(1)

    async def call() -> int:
        number = next(numbers)
        await asyncio.sleep(0)
        return number

    shared = SharedCall(call)

    assert await asyncio.gather(*(shared.run() for _ in range(4))) == [1, 2, 2, 2]
    assert await shared.run() == 3
