"""A gateway that hangs."""

import asyncio

from agent.overlay.gateway import check_gateway
from tests.fakes.clock import FakeClock


async def check_after(*pauses_s):
    """Return the reasons for a gateway that answers after these jumps of the clock."""
    clock, answered = FakeClock(), asyncio.Event()
    task = asyncio.create_task(check_gateway(answered.wait, clock))
    for pause_s in (*pauses_s, 0):
        for _ in range(10):
            await asyncio.sleep(0)
        clock.advance(pause_s)
    answered.set()
    return [problem.reason for problem in await task]


async def test_gateway_that_does_not_answer_is_a_problem():
    assert await check_after(*[0.5] * 12) == ["gateway-silent"]


async def test_stall_of_the_daemon_does_not_count_against_the_gateway():
    assert await check_after(60) == []
