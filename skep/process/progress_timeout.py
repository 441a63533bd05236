"""A time-out for transfers, which expires only if they stall."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

MIN_PROGRESS_BYTES: Final = 4096
"""Less than this in a whole period is no progress: pings alone move some bytes."""


@asynccontextmanager
async def timeout_without_progress(
    period_s: float, count_bytes: Callable[[], int]
) -> AsyncIterator[None]:
    """Raise TimeoutError after the first period in which a count of bytes has hardly grown."""
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def check(previous_bytes: int) -> None:
        nonlocal timer
        if (current_bytes := count_bytes()) - previous_bytes >= MIN_PROGRESS_BYTES:
            timer = loop.call_later(period_s, check, current_bytes)
        else:
            timeout.reschedule(loop.time())

    async with asyncio.timeout(None) as timeout:
        timer = loop.call_later(period_s, check, count_bytes())
        try:
            yield
        finally:
            timer.cancel()
