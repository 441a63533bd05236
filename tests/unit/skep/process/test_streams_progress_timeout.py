"""A transfer times out only when it stalls."""

from __future__ import annotations

import asyncio
import itertools

import pytest

from skep.process.streams import MIN_PROGRESS_BYTES, timeout_without_progress


async def test_time_out_follows_the_first_period_without_progress() -> None:
    counts = [number * MIN_PROGRESS_BYTES for number in (0, 1, 2, 3, 3, 4)]

    with pytest.raises(TimeoutError):
        async with timeout_without_progress(0.001, lambda: counts.pop(0)):
            await asyncio.Event().wait()

    assert counts == [4 * MIN_PROGRESS_BYTES]


async def test_trickle_of_pings_is_no_progress() -> None:
    with pytest.raises(TimeoutError):
        async with timeout_without_progress(0.001, itertools.count(step=40).__next__):
            await asyncio.Event().wait()
