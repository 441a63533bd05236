"""Visit many items in batches, between which the event loop runs."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable
from itertools import islice
from typing import TypeVar

from skep.process.time_slice import wait_for_turn

T = TypeVar("T")

# A few milliseconds of work.
_BATCH_SIZE = 250


async def iter_batches(items: Iterable[T], size: int = _BATCH_SIZE) -> AsyncIterator[list[T]]:
    """Yield the items in batches, and let other tasks run after each."""
    iterator = iter(items)
    while batch := list(islice(iterator, size)):
        yield batch
        await (wait_for_turn() if len(batch) == size else asyncio.sleep(0))
