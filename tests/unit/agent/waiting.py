"""Wait for other asyncio tasks without sleeping."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest


async def until(condition: Callable[[], bool], description: str = "the condition") -> None:
    """Yield to the event loop until the condition holds; fail after 500 iterations."""
    for _ in range(500):
        if condition():
            return
        await asyncio.sleep(0)
    pytest.fail(f"gave up waiting for {description}")
