"""A feed of the values that a test adds."""

from __future__ import annotations

import asyncio

from skep.process.feed import Feed


class ListFeed(Feed[bytes]):
    """Holds `values` until they are read, and sets `released` when its reader has left."""

    def __init__(self, *values: bytes) -> None:
        super().__init__()
        self.values = [*values]
        self.released = asyncio.Event()

    def add(self, value: bytes) -> None:
        """Add a value, and wake the reader."""
        self.values.append(value)
        self.wake()

    def collect(self) -> list[bytes]:
        """Remove and return the values."""
        values, self.values = self.values, []
        return values

    def release(self) -> None:
        """Record that the reader has left."""
        self.released.set()
